"""Functions that wait for a project's workers, and the permission for a whole application."""

import errno
import json
import socket

import pytest

from worker_command_support import WorkerTest


class Functions(WorkerTest):
    config = {"groups": 2}

    def test_work_without_a_worker_is_explained_and_runs_after_an_upload(self) -> None:
        settings = {"on_workers": True, "handler": "shop.mail"}
        self.ok(self.call("PUT", f"{self.v1}/codes/mail", settings))
        refused = self.call("PUT", f"{self.v1}/codes/mail", settings | {"image": "app"})
        self.assertIn("remove on_workers", str(refused))
        task = self.output("task", "submit", "mail").strip()
        self.output("queue", "create", "q", "--worker", "mail")
        self.output("queue", "post", "q", "x")
        self.put_code("plain", "true")
        self.ended(self.output("task", "submit", "plain").strip())

        for command in ("task", "explain", task), ("queue", "explain", "q"), ("attention",):
            self.assertIn("No worker has the function mail", self.run_cli(*command).stdout)
        token = self.worker_token
        self.assertEqual(self.output("pool", "demand", "default", "--workers", token=token), "2\n")
        self.assertEqual(self.cli("pool", "demand", "default").stdout, "0\n")
        labels = f'project="{self.project}",pool="default"'
        self.assertEqual(self.node.metric(f"bessemer_worker_demand_slots{{{labels}}}"), 2)
        listed = json.loads(self.output("runner", "list", "--workers", "--json"))
        self.assertEqual((listed["workers"], listed["pools"][0]["waiting"]), ([], 2))

        self.put_code("mail", "echo deployed")
        self.ended(task)
        self.assertIn("deployed", self.output("task", "logs", task))

    @pytest.mark.nightly("long-workers")
    def test_a_task_may_invoke_the_300_functions_of_its_application_and_no_other(self) -> None:
        own = [{"kind": "code", "name": f"f{number}"} for number in range(300)]
        update = {"lock_id": "a", "own": own, "registration": "r1"}
        self.ok(self.call("PATCH", f"{self.v1}/applications/shop", update))
        [shop] = self.ok(self.call("GET", f"{self.v1}/applications"))["applications"]
        self.assertEqual(shop["registrations"], ["r1"])
        for name in "f299", "shop":
            self.put_code(name, "true")
        submit = (
            "for code in f299 shop; do curl -so /dev/null -w '%{http_code} '"
            ' -H "Authorization: Bearer $BESSEMER_TOKEN"'
            """ -d '{"tasks":[{"code":"'$code'"}]}'"""
            f' "$BESSEMER_URL{self.v1}/tasks"; done'
        )
        self.put_code("f0", submit, allow=["invoke@shop"])
        self.assertEqual(self.output_of("f0").split(), ["201", "403"])

        token = self.output("token", "create", "--allow", "deploy:*", "--allow", "invoke:s*")
        body = {"command": "true", "allow": ["invoke@shop"]}
        refused = self.node.call("PUT", f"{self.v1}/codes/f0", body, token=token.strip())
        self.assertEqual(refused.status, 403)

    @pytest.mark.nightly("long-workers")
    def test_70_functions_call_each_other(self) -> None:
        self.check_worker_and_deploy(70)

    @pytest.mark.nightly("long-python")
    def test_300_functions_call_each_other(self) -> None:
        self.check_worker_and_deploy(300)

    def check_worker_and_deploy(self, count: int) -> None:
        source = "import bessemer\n@bessemer.task\ndef first(): return f69.submit().id\n"
        source += "".join(f"@bessemer.task\ndef f{n}(): return {n}\n" for n in range(1, count))
        (self.work / "tasks.py").write_text(source)
        self.write_manifest()
        worker = self.start().ready()
        self.assertEqual(self.result(self.result(self.submit("first"))), 69)
        self.assertRegex(self.output("runner", "list", "--workers"), r"\nworker/\S+ +active +0 +1 ")
        self.assertNotIn("worker/", self.cli("runner", "list").stdout)
        worker.stop()
        waiting = self.submit("first")
        self.bessemer("deploy", "--take-over")
        self.assertEqual(self.result(self.result(waiting)), 69)
        self.assertEqual(self.code("first")["allow"], ["invoke@shop", "read@shop"])

    @pytest.mark.nightly("long-workers")
    def test_take_over_alone_deploys_the_functions_of_a_worker_without_a_manifest(self) -> None:
        (self.work / "tasks.py").write_text("import bessemer\n@bessemer.task\ndef f(): return 7\n")
        self.start("tasks").ready().stop()
        self.write_manifest()
        self.bessemer("deploy", "--take-over")
        self.assertEqual(self.result(self.submit("f")), 7)
        self.assertRegex(self.output("app", "info", "shop"), r"code +f")

    def test_a_worker_follows_destination_rules_without_a_holder(self) -> None:
        # The socket is bound to loopback, so no packet leaves even if the capture fails.
        source = "import bessemer, socket\n@bessemer.task\n"
        source += "def connect(*to):\n    own = socket.socket()\n    own.bind(('127.0.0.1', 0))\n"
        source += "    return own.connect_ex(to)\n"
        (self.work / "tasks.py").write_text(source)
        self.cli("egress", "rules", "set", "--project", self.project, "--default=deny", status=0)
        worker = self.start("tasks").ready()
        with socket.create_server(("127.0.0.1", 0)) as server:
            self.assertEqual(self.result(self.submit("connect", *server.getsockname())), 0)
        self.assertEqual(self.result(self.submit("connect", "192.0.2.1", 25)), errno.ECONNREFUSED)
        worker.prints("a connection was denied")
