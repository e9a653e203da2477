"""Mistakes and settings that must get a message that names their real cause."""

import json
import sys

import pytest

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


@pytest.mark.nightly("long-operations")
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

    def test_an_env_file_is_expanded_or_refused_as_a_whole(self):
        file, command = self.work / ".env", ("secret", "set", "--env-file", ".env")
        valid = "HOST=db.test\nURL=${USER_NAME}@${HOST}\nRAW='${HOST}'\nWORD=pa$$HOSTS\n"
        for line in "V=hunter2$HOST", "V=hunter2${UNSET}", "V=hunter2#1":
            file.write_text(valid + line)
            errors = self.bessemer(*command, env={"USER_NAME": "ada"}, status=2).stderr
            self.assertIn(".env:5: V ", errors)
            self.assertNotIn("hunter2", errors)
        self.assertNotIn("HOST", self.output("secret", "list"))
        file.write_text(valid)
        run = "run", "--env-file", ".env", "--command", "echo $URL $RAW $WORD | od -An -tx1"
        printed = bytes.fromhex(self.output(*run, env={"USER_NAME": "ada"}))
        self.assertEqual(printed, b"ada@db.test ${HOST} pa$$HOSTS\n")
        self.bessemer(*command, env={"USER_NAME": "ada"})
        file.write_text("HOST=\nNEW=value")
        self.assertIn("secret delete HOST", self.bessemer(*command, status=2).stderr)
        self.assertNotIn("NEW", self.output("secret", "list"))

    def test_text_that_was_meant_as_json_reaches_no_function(self):
        (self.work / "echo.py").write_text("def handler(event, context): return [event]")
        self.bessemer("code", "upload", "echo", "echo.py", "--handler", "echo.handler")
        self.put_code("script", "true")
        self.bessemer("task", "group", "create", "g")
        self.bessemer("schedule", "create", "echo", "--name", "s", "--cron", "0 0 1 1 *")
        call = '{"kwargs": {"dry_run": true}}'
        comma = call[:-1] + ",}"
        for payload in comma, f"// try\n{call}", f"```json\n{call}\n```", '{"args": [NaN]}':
            errors = self.bessemer("task", "submit", "echo", payload, status=2).stderr
            self.assertIn("payload is not JSON", errors)
        for command in [
            ("code", "invoke", "echo"),
            ("task", "submit", "echo", "--group", "g"),
            ("schedule", "create", "echo", "--cron", "0 0 1 1 *"),
            ("schedule", "update", "s", "echo"),
            ("run", "echo.py", "--handler", "echo.handler", "--payload"),
        ]:
            self.assertIn("payload is not JSON", self.bessemer(*command, comma, status=2).stderr)
        self.bessemer("task", "submit", "script", comma)
        for payload, text in ("acme", "acme"), ("[INFO] a", "[INFO] a"), (json.dumps(comma), comma):
            self.assertEqual(json.loads(self.output("code", "invoke", "echo", payload)), [text])

    def test_a_long_log_is_cut_between_two_characters(self):
        for padding in "a", "ab":
            self.put_code("talk", f"yes 日本語 | tr -d '\\n' | head -c 3000000; printf {padding}")
            task = self.output("task", "submit", "talk").strip()
            self.ended(task)
            for log in self.output("task", "logs", task), self.log_of(task):
                self.assertEqual(set(log), set(f"日本語{padding}"))

    def test_a_log_level_is_understood_or_named(self):
        check = "config", "check", "--node-id", "1", "--data-dir", "data", "--log-level"
        self.bessemer(*check, "WARNING, bessemer_replica=debug")
        for level in "verbose", "info,bessemer_replica=loud":
            errors = self.bessemer(*check, level, status=2).stderr
            self.assertRegex(errors, "log_level .* error, warn, info, debug or trace")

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
