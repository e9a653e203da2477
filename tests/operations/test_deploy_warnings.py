"""What `bessemer deploy` and the readers of `.env` files report about a project that is wrong."""

import json
import re

import pytest

from package_build_support import BuildTest

KEY = "-----BEGIN PRIVATE KEY-----\nbm90IGEga2V5\n-----END PRIVATE KEY-----\n"
TASK = "import bessemer\n@bessemer.task\ndef {}():\n    pass\n"


@pytest.mark.nightly("long-operations")
class Warnings(BuildTest):
    @classmethod
    def launch(cls, owner):
        key = owner.directory / "encryption.key"
        key.touch(0o600)
        key.write_text("0a" * 32)
        return owner.start_cluster(1, encryption_key_file=str(key))

    def warnings(self, manifest: str) -> list[str]:
        self.write({"bessemer.app.toml": f'name = "app"\n{manifest}'})
        return re.findall("warning: (.*)", self.bessemer("deploy").stderr)

    def test_handlers_that_cannot_start(self):
        wrong = {
            "a.py": f'"A handler"\nopen("{self.outside}/ran", "w")\ndef lambda_handler(): pass',
            "b.py": "def handler(:",
            "c.js": "// The handler.\nexports.lambdaHandler = () => {}",
            "d.mjs": "function handler() {}",
            "hello/app.py": "def handler(): pass",
            "web/app.js": "exports.handler = 1",
        }
        right = {
            "e.py": "from a import lambda_handler as handler",
            "f.py": "from e import *",
            "g.js": "module.exports = require('./web/app')",
            "h.mjs": "export * from './g.js'",
            "vendored/app.py": "handler = print",
        }
        self.write(wrong | right | {"web/package.json": '{"dependencies": {"gauge": "1"}}'})
        self.write({"hello/requirements.txt": "gauge", "vendored/requirements.txt": "My.Lib"})
        self.write({"vendored/my_lib-1.dist-info/METADATA": ""})
        modules = enumerate(file.split(".")[0] for file in wrong | right)
        manifest = "".join(f'code.c{n}.handler = "{it}.handler"\n' for n, it in modules)
        self.write({"bessemer.app.toml": f'name = "app"\n{manifest}'})
        found = re.findall(r"toml:\d+: (.*)", self.bessemer("deploy", status=2).stderr)
        expected = [f"{name}.handler cannot start" for name in "abcd"]
        expected += ["hello/requirements.txt lists gauge", "web/package.json lists gauge"]
        for fault, text in zip(found, expected, strict=True):
            self.assertIn(text, fault)
        self.assertFalse((self.outside / "ran").exists())

    def test_functions_that_are_left_out(self):
        define = "exports.{0} = require('bessemer').task('{0}', () => 1);".format
        self.write({"tasks/__init__.py": TASK.format("hello") + "from . import mail"})
        self.write({"tasks/mail.py": TASK.format("send"), "mail.js": define("send")})
        self.write({"index.js": define("hello") + "require('./mail')"})
        for first, second in (("tasks", "tasks.mail"), ("index.js", "mail.js")):
            [warning] = self.warnings(f"package.modules = {[first]}")
            self.assertRegex(warning, f"send is not deployed.* {second} in package.modules")
            self.assertEqual(self.warnings(f"package.modules = {[first, second]}"), [])

    def test_private_files_stop_a_deploy_until_they_are_listed(self):
        manifest = 'name = "app"\npackage.exclude = ["!test.pem"]\ncode.hello.command = "true"'
        self.write({"bessemer.app.toml": manifest, "worker.token": self.token, "db.sqlite3": ""})
        self.write({"account.json": json.dumps({"key": KEY}), "test.pem": KEY})
        self.write({"dist/a.js": repr(KEY.splitlines()[0]), "htmlcov/index.html": ""})
        self.write({".gitignore": "test.pem\ndist\n*.sqlite3\nhtmlcov"})
        self.write({"ca.pem": KEY.replace("PRIVATE KEY", "CERTIFICATE")})
        report = self.bessemer("deploy", status=2).stderr
        lines = ["/account.json", "/db.sqlite3", "/dist/", "/worker.token"]
        self.assertEqual(re.findall("`(.*?)` leaves it out", report), lines)
        self.assertNotIn(self.token, report)
        self.assertEqual(self.ok(self.call("GET", f"{self.v1}/codes"))["codes"], [])
        self.write({".bessemerignore": "\n".join([*lines, "!dist/"])})
        self.bessemer("deploy")
        expected = {".bessemerignore", ".gitignore", "ca.pem", "dist/a.js", "test.pem"}
        self.assertEqual(set(self.deployed()), expected)

    def test_prune_keeps_the_destinations_of_unfinished_work(self):
        first = 'code.first.command = "true"\ncode.first.revision = "pinned"\n'
        rest = 'code.done.command = "true"\ncode.next.command = "true"\n'
        self.warnings(first + rest + 'code.first.on_success = "code:next"')
        self.bessemer("task", "group", "create", "batch", "--then", "code:done")
        task = self.output("task", "submit", "first", "--group", "batch", "--pool", "idle").strip()
        # Now only the task's own revision leads to `next`.
        self.warnings(first)
        for _ in ("open", "sealed"):
            report = self.bessemer("deploy", "--prune", status=2).stderr
            self.assertRegex(report, "code done .*group batch; --force")
            self.assertRegex(report, f"code next .*task {task} of first; --force")
            self.bessemer("task", "group", "seal", "batch")
        self.assertIn("2 to delete", self.output("deploy", "--prune", "--force", "--dry-run"))
        self.bessemer("task", "cancel", task)
        self.assertIn("2 deleted", self.output("deploy", "--prune"))

    def test_env_values_are_exact_and_ambiguous_ones_are_refused(self):
        clear = {r"'C:\data\'": "C:\\data\\", r"'it\'s \\tin'": r"it's \tin", "'`#`'": "`#`"}
        cases = ["`tin kettle`", "a#b", r"'a\\b'", *clear]
        self.write({".env": "".join(f"V{n}={text}\n" for n, text in enumerate(cases))})
        run = "run", "--env-file", ".env", "--command", "printenv V3 V4 V5 | od -An -tx1"
        printed = self.output(*run, "--secret=V3", "--secret=V4", "--secret=V5")
        self.assertEqual(bytes.fromhex(printed).decode().splitlines(), list(clear.values()))
        for command in run, ("secret", "set", "--env-file", ".env"):
            report = self.bessemer(*command, status=2).stderr
            self.assertEqual(re.findall(r"\.env:\d: (V\d) ", report), ["V0", "V1", "V2"])
            self.assertNotIn("kettle", report)

    def test_an_unreadable_env_file_is_named(self):
        self.write({".env": "PORT=2525\nDEBUG\n", "tasks.py": "import os; int(os.environ['PORT'])"})
        self.write({"bessemer.app.toml": 'name="a"\nsecrets=["PORT"]\npackage.modules=["tasks"]'})
        self.assertIn(".env:2: ", self.bessemer("deploy", status=2).stderr)
