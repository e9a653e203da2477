"""The settings of warm code packages, from the upload to the runner."""

import json

import pytest

from test_packages import PackageTest, zip_of
from testkit import Node, free_ports, temporary_directory, wait_until

JOB = """import os
instance = os.urandom(8).hex()
def handler(event, context):
    if event == "fail":
        raise KeyError("order 17")
    names = ["TRACEPARENT", "KEY"]
    return {"event": event, "instance": instance, **{name: os.getenv(name) for name in names}}
"""
TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
STARTS = ["command", "file_name", "runtime", "handler", "warm", "warm_min"]
PYTHON = {"runtime": "python", "handler": "job.handler", "warm": True}


class HandlerTest(PackageTest):
    def setUp(self):
        super().setUp()
        self.files({"job.py": JOB})

    def starts(self):
        return {name: value for name, value in self.info().items() if name in STARTS}

    def invoke(self, *arguments):
        return json.loads(self.output("code", "invoke", "job", "1", *arguments))

    def run_task(self, payload="1"):
        return self.ended(self.output("task", "submit", "job", payload).strip())


@pytest.mark.nightly("long-workers")
class Settings(HandlerTest):
    def test_the_module_is_found_in_any_layout(self):
        self.files({"app/job.py": JOB, "app/other.py": ""})
        (self.work / "flat.zip").write_bytes(zip_of({"job.py": JOB}))
        (self.work / "top.zip").write_bytes(zip_of({"top/job.py": JOB}))
        layouts = [(path, "job.handler") for path in ["job.py", "app", "flat.zip", "top.zip"]]
        for path, handler in [*layouts, ("app", "app.job.handler")]:
            with self.subTest(path=path, handler=handler):
                self.assertEqual(self.upload(path, "--handler", handler).stderr, "")
                self.assertEqual(self.starts(), PYTHON | {"handler": handler})
                self.assertEqual(self.invoke()["event"], 1)

    def test_what_runs_is_inferred_or_refused(self):
        self.files({"index.mjs": ""})
        (self.work / "go.zip").write_bytes(zip_of({"bootstrap": ""}))
        (self.work / "rb.zip").write_bytes(zip_of({"job.rb": ""}))
        for arguments, why in [
            ("job.py --handler jbo.handler", "no Python or Node module jbo"),
            ("job.py --handler job", "MODULE.FUNCTION"),
            ("rb.zip --handler job.handler --runtime ruby", "runtime python or node"),
            ("--image app --handler job.handler", "runtime python or node"),
            ("rb.zip --warm", "bootstrap"),
            ("job.py --warm-min 1", "requires --handler or --warm"),
            ("job.py --handler job.handler --warm-min 101", "0 to 100"),
        ]:
            self.assertIn(why, self.upload(*arguments.split(), status=None).stderr)
        self.assertEqual(self.call("GET", f"{self.v1}/codes/job").status, 404)
        for arguments, expected in [
            ("--image python:3.12 --handler job.handler", PYTHON),
            ("--image app --warm", {}),
            ("index.mjs --handler index.run", {"runtime": "node", "handler": "index.run"}),
            ("--handler index.next", {"runtime": "node", "handler": "index.next"}),
            ("go.zip --warm", {"command": "./bootstrap"}),
            ("go.zip --handler main", {"command": "./bootstrap", "handler": "main"}),
            ("job.py --warm -- client", {"command": "client"}),
        ]:
            if not arguments.startswith("--handler"):
                self.call("DELETE", f"{self.v1}/codes/job")
            self.upload(*arguments.split())
            self.assertEqual(self.starts(), expected | {"warm": True}, arguments)

    def test_updates_and_rollbacks_keep_the_handler(self):
        self.upload("job.py")
        self.upload("--keep-settings", "--handler", "job.handler", "--warm-min", "1")
        self.upload(".", "--keep-settings", "--retries", "1")
        status, _ = self.upload_to_iron(zip_of({"job.py": JOB}), runtime="", file_name="job.py")
        self.assertEqual((status, self.starts()), (200, PYTHON | {"warm_min": 1}))
        self.files({"other.py": ""})
        self.assertIn("handler, warm, warm_min", self.upload("other.py").stderr)
        self.bessemer("code", "rollback", "job")
        self.upload("--keep-settings", "--warm-min", "0")
        self.assertEqual(self.starts(), PYTHON)
        self.assertIn("job.handler", self.output("audit", "list", "--json"))
        self.upload("job.py", "--keep-settings", "--drop", "handler")
        self.assertEqual(self.starts(), {"file_name": "job.py", "runtime": "python"})

    def test_tasks_have_their_own_variables_and_show_cold_starts(self):
        self.upload("job.py", "--handler", "job.handler")
        for is_cold in [True, False]:
            task = self.run_task()
            self.assertEqual(task["attempts"][0].get("cold_start", False), is_cold)
            self.assertEqual("cold_start" in self.output("task", "explain", task["id"]), is_cold)
        traced, plain = self.invoke("--traceparent", TRACE), self.invoke()
        self.assertEqual(traced, plain | {"TRACEPARENT": TRACE})
        self.assertIsNone(plain["TRACEPARENT"])
        self.run_task("fail")
        self.assertIn("KeyError: 'order 17'", self.output("task", "failures"))

    def test_run_prints_the_result(self):
        run = ["run", "job.py", "--handler", "job.handler", "--payload"]
        result = json.loads(self.output(*run, "[1]", "--traceparent", TRACE))
        self.assertEqual((result["event"], result["TRACEPARENT"]), ([1], TRACE))
        self.assertIn("KeyError", self.bessemer(*run, "fail", status=1).stderr)


@pytest.mark.nightly("long-workers")
class Standby(HandlerTest):
    """On a dedicated runner, which needs the plan, the package and the secrets over gRPC."""

    @classmethod
    def launch(cls, owner):
        directory = owner.enterContext(temporary_directory())
        token, key = directory / "token", directory / "key"
        token.write_text("a-runner-token-for-standby-instances")
        key.write_text("ab" * 32)
        key.chmod(0o600)
        nodes = owner.start_cluster(
            1, runner_slots=0, runner_tokens_file=str(token), encryption_key_file=str(key)
        )
        # Only for its ops address and `metric`.
        cls.runner = Node(directory, 9, free_ports(3))
        owner.spawn_runner(
            nodes=nodes[0].http,
            token_file=token,
            data_dir=directory / "runner",
            name="standby",
            slots=1,
            handler_instances_max=3,
            ops_listen=cls.runner.ops,
        )
        return nodes

    def wait_for(self, idle, starts):
        names = ['bessemer_handler_instances{state="idle"}', "bessemer_handler_starts"]
        wanted = [idle, starts]
        wait_until(f"{wanted}", 60, lambda: list(map(self.runner.metric, names)) == wanted)

    def test_instances_follow_the_plan(self):
        self.bessemer("secret", "set", "KEY", stdin="first value")
        self.upload("job.py", "--handler", "job.handler", "--secret", "KEY", "--warm-min", "5")
        self.wait_for(idle=3, starts=3)
        self.assertNotIn("cold_start", self.run_task()["attempts"][0])
        self.bessemer("secret", "set", "KEY", stdin="second value")
        self.wait_for(idle=3, starts=6)
        result = self.invoke("--traceparent", TRACE)
        self.assertEqual((result["KEY"], result["TRACEPARENT"]), ("second value", TRACE))
        self.cli("cluster", "pause", "--tasks", status=0)
        self.wait_for(idle=0, starts=6)
