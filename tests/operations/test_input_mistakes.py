"""Mistakes and settings that must get a message that names their real cause."""

import json
import sys

from testkit import ROOT, binary
from worker_command_support import WorkerTest

LIMITS = """
import resource
import bessemer

@bessemer.task(instance_concurrency=600)
def shared():
    return resource.getrlimit(resource.RLIMIT_NOFILE)
"""
HANDLER = """
import resource

def handler(event, context):
    return resource.getrlimit(resource.RLIMIT_NOFILE)
"""


class Mistakes(WorkerTest):
    @classmethod
    def launch(cls, owner):
        return cls.launch_dev({})

    def test_a_delete_refuses_a_query_parameter_that_it_would_ignore(self):
        queue = f"/v1/projects/{self.project}/queues/kept"
        self.ok(self.call("POST", f"{queue}/messages", {"messages": [{"body": "a"}]}))
        refused = self.call("DELETE", f"{queue}?dry_run=true")
        self.assertEqual(refused.status, 400)
        self.assertIn("dry_run", refused.body["detail"])
        self.assertEqual(self.ok(self.call("GET", queue))["size"], 1)

    def test_no_error_shows_a_token_that_is_part_of_another_value(self):
        programs = [
            [binary(), "task", "list"],
            [sys.executable, "-c", "import bessemer; bessemer.function('f').submit()"],
            ["node", "-e", f"require('{ROOT}/sdk/node').remote('f').submit()"],
        ]
        for url, message in [
            ("http://127.0.0.1:1\rBESSEMER_TOKEN=hidden\r", "has CR line ends"),
            ("http://me:hidden@127.0.0.1:1", "URL"),
        ]:
            for program in programs:
                with self.subTest(program=program[0], message=message):
                    errors = self.execute(*program, env={"BESSEMER_URL": url}, status=None).stderr
                    self.assertIn(message, errors)
                    self.assertNotIn("hidden", errors)

    def test_a_reference_to_a_variable_of_the_env_file_gets_a_warning(self):
        (self.work / ".env").write_text("DB_HOST=db\nV=postgres://$DB_HOST/shop\nW=pa$$DB_HOSTS\n")
        errors = self.bessemer("secret", "set", "--env-file", ".env").stderr
        self.assertIn("V contains $DB_HOST, which is not expanded", errors)
        self.assertNotIn("W contains", errors)

    def test_a_large_secret_is_refused_with_the_limit_of_secrets(self):
        refused = self.call("PUT", f"{self.v1}/secrets/BIG", {"value": "x" * (320 << 10)})
        self.assertIn("A secret may have at most 32 KiB", refused.body["detail"])

    def test_a_signal_that_is_not_json_gets_advice_only_where_it_fits(self):
        for value, ending in [
            ("yes", """Put text in quotes, as in '"yes"'"""),
            ("{ok: true}", "put the whole value in single quotes"),
            ('{"ok": true,}', "trailing comma at line 1 column 13"),
            ("1e999", "number out of range at line 1 column 5"),
        ]:
            errors = self.bessemer("task", "signal", "0" * 24, "go", value, status=2).stderr
            self.assertTrue(errors.strip().endswith(ending), errors)

    def test_dependencies_that_are_listed_for_another_tool_get_a_warning(self):
        (self.work / "Pipfile").write_text('[packages]\nrequests = "*"\n')
        (self.work / "setup.cfg").write_text("[options]\ninstall_requires = requests\n")
        manifest = 'name = "lists"\n[code.listed]\nhandler = "tasks.look"\nruntime = "python"\n'
        (self.work / "bessemer.app.toml").write_text(manifest)
        errors = self.bessemer("deploy", "--dry-run").stderr
        for name in "Pipfile", "setup.cfg":
            self.assertIn(f"{name} is not read", errors)

    def test_a_worker_raises_the_limit_on_files_and_names_notifications(self):
        (self.work / "tasks.py").write_text(LIMITS)
        self.write_manifest('[notifications.oncall]\nurl_env = "HOOK"\n')
        worker = self.start(before=["prlimit", "--nofile=1024:4096"]).ready()
        self.assertIn("`bessemer notify add`", worker.output())
        self.assertEqual(self.result(self.submit("shared")), [4096, 4096])

    def test_a_deployed_instance_gets_files_for_each_of_its_tasks(self):
        (self.work / "job.py").write_text(HANDLER)
        options = "--handler", "job.handler", "--instance-concurrency", "10"
        self.bessemer("code", "upload", "job", "job.py", *options)
        soft, hard = json.loads(self.output("code", "invoke", "job"))
        self.assertEqual(soft, min(hard, 1024 + 640))
