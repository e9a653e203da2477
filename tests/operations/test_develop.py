"""`bessemer init`, `deploy --watch`, and secrets from `.env` files."""

import pytest

from package_build_support import BuildTest
from testkit.cli import binary, spawn
from testkit.wait import wait_until


@pytest.mark.nightly("long-operations")
class Develop(BuildTest):
    @classmethod
    def launch(cls, owner):
        key = owner.directory / "encryption.key"
        key.touch(0o600)
        key.write_text("0a" * 32)
        return owner.start_cluster(1, encryption_key_file=str(key))

    @pytest.mark.quick
    def test_each_template_works(self):
        for language in ("python", "node", "sh"):
            directory = self.new_directory(language)
            hint = self.bessemer("init", language, "--name", "app", cwd=directory).stderr
            self.assertEqual("`bessemer worker`" in hint, language != "sh", hint)
            self.bessemer("deploy", cwd=self.work / language)
            self.assertIn("hello, Ada", self.output("code", "invoke", "hello", "Ada"))

    def new_directory(self, name):
        (self.work / name).mkdir()
        return self.work / name

    def test_init_overwrites_nothing(self):
        self.work = self.new_directory('my "app"')
        self.write({"tasks.py": "mine", "package.json": "mine"})
        self.assertIn("tasks.py exists", self.bessemer("init", "python", status=2).stderr)
        self.bessemer("init", "node")
        self.bessemer("init", "sh", status=2)
        files = {path.name: path.read_text() for path in self.work.iterdir()}
        self.assertIn('name = "my--app-"', files.pop("bessemer.app.toml"))
        del files["tasks.mjs"]
        self.assertEqual(files, {"tasks.py": "mine", "package.json": "mine"})

    def test_watch_survives_errors_and_prints_logs(self):
        self.bessemer("init", "python")
        self.put_code("other", "echo unrelated")
        manifest, log = self.work / "bessemer.app.toml", self.work / "watch.log"
        settings, tasks = manifest.read_text(), (self.work / "tasks.py").read_text()
        manifest.write_text("name = ")
        command = binary(), "deploy", "--watch", "--file", manifest
        watch = spawn(*command, log=log, env=self.environment)
        self.addCleanup(watch.wait)
        self.addCleanup(watch.terminate)

        def expect(text: str) -> None:
            wait_until(text, 60, lambda: text in log.read_text())

        expect("bessemer.app.toml:1")
        manifest.write_text(settings)
        expect("1 created")
        self.write({"tasks.py": "def ("})
        expect("tasks.py:1")
        self.output_of("other")
        self.output_of("hello", "Ada")
        expect("| greeting Ada")
        expect(" complete\n")
        self.write({"tasks.py": tasks.replace("greeting", "welcoming")})
        expect("1 updated")
        self.output_of("hello", "\x1b[2J")
        expect("| welcoming \\x1b[2J")
        self.assertEqual(log.read_text().count("greeting Ada"), 1)
        self.assertNotIn("unrelated", log.read_text())

    def test_an_env_file_is_stored_only_if_all_of_it_is_valid(self):
        command = "secret", "set", "--env-file", ".env"
        valid = "\ufeffexport FIRST='pa$$ word'\r\nEMPTY=\r\nSECOND=value\r\n"
        self.write({".env": valid + "broken"})
        self.assertIn(".env:4: ", self.bessemer(*command, status=2).stderr)
        self.assertNotIn("FIRST", self.output("secret", "list"))
        self.write({".env": valid})
        self.assertEqual(self.output(*command, "SECOND"), "stored SECOND\n")
        stored = "skipped EMPTY, which is empty\nstored FIRST\nstored SECOND\n"
        self.assertEqual(self.output(*command), stored)

        tasks = "import bessemer, os\nVALUE = os.environ['FIRST']\n"
        tasks += "@bessemer.task\ndef hello():\n    return VALUE\n"
        manifest = 'name = "app"\nsecrets = ["FIRST"]\npackage.modules = ["tasks"]'
        self.write({".env": "", "tasks.py": tasks, "bessemer.app.toml": manifest})
        self.bessemer("deploy")
        self.assertEqual(self.output("code", "invoke", "hello").strip(), '"pa$$ word"')

    @pytest.mark.quick
    def test_a_local_run_gets_masked_secrets(self):
        self.write({".env": "A=first\nB=second\n"})
        run = "run", "--command", "echo ${#A} ${#B} ${#C} $A", "--env-file", ".env"
        self.assertEqual(self.output(*run, env={"C": "own"}), "5 6 0 ***\n")
        named = *run, "--secret", "A", "--secret", "C"
        self.assertEqual(self.output(*named, env={"C": "own"}), "5 0 3 ***\n")
        self.assertIn("C has no value", self.bessemer(*named, status=2).stderr)
        self.assertNotIn("hunter2", self.bessemer(*run, "--secret=D=hunter2", status=2).stderr)

    def test_a_local_run_of_a_function_names_what_is_missing(self):
        self.bessemer("init", "python")
        call = "--handler", "tasks.hello", "--payload", "Ada"
        self.assertIn("run . --handler tasks.hello", self.bessemer("run", *call, status=2).stderr)
        run = "run", "tasks.py", "--env", f"PYTHONPATH={self.environment['PYTHONPATH']}"
        self.assertIn("--handler", self.bessemer(*run, "--result", "-").stderr)
        self.assertIn("hello, Ada", self.output(*run, *call))
