"""Results, chains and invocations, on each kind of runner and through a leader kill."""

import concurrent.futures
import contextlib
import json

import pytest

from results_support import ECHO, RunnerCases
from task_support import OwnNode
from testkit import ClusterTest, ProjectTest, Unknown, Unsent, wait_until
from testkit.http import Reply, fetch


class Results(RunnerCases, ProjectTest):
    def scoped(self, *allow: str) -> str:
        return self.ok(self.call("POST", f"{self.v1}/tokens", {"allow": allow}))["token"]

    def post(self, path: str, body: bytes = b"", token: str = "", **headers: str) -> Reply:
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        return fetch(self.node.url, "POST", self.v1 + path, body, headers, token or self.token)

    def tasks(self) -> list[dict]:
        return self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"]

    def test_processes(self) -> None:
        self.check_results()

    def test_a_result_has_a_content_type_and_runs_no_script(self) -> None:
        self.deploy("echo", ECHO)
        for payload, kind in [
            (b'{"a": 1}', "application/json"),
            (b"<script>", "text/plain; charset=utf-8"),
            (b"\xff", "application/octet-stream"),
        ]:
            invoked = self.invoke("echo", payload)
            for reply in invoked, self.request("GET", f"/tasks/{invoked.task}/result"):
                self.assertEqual((reply.body, reply.headers["Content-Type"]), (payload, kind))
                self.assertTrue(reply.is_confined, reply.headers)
            self.assertEqual(self.ended(invoked.task)["result_bytes"], len(payload))
        self.deploy("typed", 'cat > "$RESPONSE_FILE"')
        reply = self.invoke("typed", b'{"content_type": "text/javascript", "status": 404}')
        self.assertEqual(reply.status, 200)
        self.assertEqual(reply.headers["Content-Type"], "text/plain; charset=utf-8")

    @pytest.mark.nightly("long-operations")
    def test_the_command_line(self) -> None:
        self.deploy("echo", ECHO)
        self.assertEqual(self.output("code", "invoke", "echo", "-", stdin=b"a\nb"), "a\nb")
        shown = json.loads(self.output("code", "invoke", "echo", "[1]", "--json"))
        self.assertEqual(shown["result"], {"body": "[1]", "content_type": "application/json"})
        self.assertEqual(self.output("task", "result", shown["task"]), "[1]")
        self.deploy("fails", "echo why; exit 3")
        failed = self.run_cli("code", "invoke", "fails")
        self.assertEqual(failed.returncode, 1)
        self.assertIn("exit code 3: why", failed.stderr)
        self.assertEqual(len(self.tasks()), 3)
        missing = self.run_cli("task", "result", self.tasks()[0]["id"])
        self.assertEqual((missing.returncode, missing.stdout), (3, ""))
        local = ["run", "--result", "-", "--payload", "local", "--command"]
        self.assertEqual(self.output(*local, ECHO), "local")
        self.assertIn("is a link", self.run_cli(*local, 'mkdir "$RESULT_FILE"').stderr)

    @pytest.mark.nightly("long-operations")
    def test_a_variable_of_the_code_wins(self) -> None:
        self.deploy("own", 'echo "$RESULT_FILE" | tee "$RESULT_FILE"', env={"RESULT_FILE": "out"})
        reply = self.invoke("own")
        self.assertEqual((reply.status, reply.body, self.log_of(reply.task)), (200, b"", "out\n"))

    def test_a_failure_follows_retries_and_keeps_its_result(self) -> None:
        self.deploy("fails", f"{ECHO}; echo private; exit 3", retries=2)
        reply = self.post("/codes/fails/invoke?wait_ms=100000", b"a", self.scoped("invoke:fails"))
        self.assertEqual((reply.status, reply.json()["code"]), (502, "TaskFailed"))
        self.assertNotIn(b"private", reply.body)
        self.assertTrue(reply.is_confined)
        self.assertEqual((len(self.tasks()), self.tasks()[0]["id"]), (3, reply.task))
        self.assertEqual(self.output("task", "result", reply.task), "a")

    @pytest.mark.nightly("long-operations")
    def test_a_202_leads_only_its_caller_to_the_result(self) -> None:
        self.deploy("echo", ECHO)
        self.deploy("other", ECHO)
        self.output("code", "pause", "echo")
        token = self.scoped("invoke:*")
        mine, theirs = (self.post("/codes/echo/invoke?wait_ms=50", b"a", token) for _ in range(2))
        self.assertEqual((mine.status, mine.json()["task"]), (202, mine.task))
        location = mine.headers["Location"]

        def get(path: str) -> Reply:
            return fetch(self.node.url, "GET", path, token=token)

        self.assertEqual(get(location).status, 202)
        self.assertEqual(get(location.replace(mine.task, theirs.task)).status, 404)
        self.assertEqual(get(location.replace("/echo/", "/other/")).status, 404)
        self.assertEqual(get(f"{self.v1}/tasks/{mine.task}/result").status, 403)
        self.output("task", "cancel", theirs.task)
        self.assertEqual(get(theirs.headers["Location"]).status, 502)
        self.output("code", "resume", "echo")
        self.assertEqual(get(f"{location}?wait_ms=100000").body, b"a")

    def test_one_request_waits_for_a_result_and_describes_its_task(self) -> None:
        self.deploy("echo", ECHO)
        self.deploy("silent", "true")
        self.output("code", "pause", "echo")
        trace = {"traceparent": f"00-{'a' * 32}-{'b' * 16}-00", "tracestate": "a=b,c=d"}
        tasks = [{"code": "echo", "payload": "7", **trace}, {"code": "silent"}]
        ids = self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": tasks}))["ids"]
        echo, silent = (f"/tasks/{id}/result" for id in ids)
        self.assertEqual(self.request("GET", echo).status, 404)
        self.assertEqual(self.request("GET", f"{echo}?wait_ms=30001").status, 400)
        pending = self.request("GET", f"{echo}?wait_ms=1")
        state = pending.headers["Bessemer-Task-State"]
        self.assertEqual((pending.status, pending.body, state), (202, b"", "waiting"))
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(self.request, "GET", f"{echo}?wait_ms=30000&stale=true")
            self.output("code", "resume", "echo")
        reply, names = waiting.result(), ("State", "Code", "Group", "Tracestate")
        described = [reply.headers.get(f"Bessemer-Task-{name}") for name in names]
        self.assertEqual((reply.status, reply.body), (200, b"7"))
        self.assertEqual(described, ["complete", "echo", None, "a%3Db%2Cc%3Dd"])
        missing = self.request("GET", f"{silent}?wait_ms=30000")
        self.assertEqual((missing.status, missing.json()["code"]), (404, "ResultMissing"))

    def test_a_key_repeats_the_result(self) -> None:
        self.deploy("id", 'cp "$HEADERS_FILE" "$RESULT_FILE"')
        first, again = (self.post("/codes/id/invoke", Idempotency_Key="k", X_N=n) for n in "12")
        self.assertEqual((again.task, again.json()["x-n"]), (first.task, "1"))
        self.assertNotIn("authorization", first.json())
        self.assertEqual(self.post("/codes/id/invoke", b"other", Idempotency_Key="k").status, 422)
        self.assertEqual(self.post("/codes/id/invoke?wait_ms=300001").status, 400)
        self.assertEqual(self.post("/codes/none/invoke").status, 404)
        self.assertEqual(len(self.tasks()), 1)

    @pytest.mark.nightly("long-operations")
    def test_waits_are_bounded_by_the_quota(self) -> None:
        self.set_quota("--waiters-max", "1")
        self.deploy("echo", ECHO)
        self.output("code", "pause", "echo")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            waiting = pool.submit(self.invoke, "echo", b"a")
            wait_until("it waits", 30, self.tasks)
            refused = self.invoke("echo")
            self.output("code", "resume", "echo")
        self.assertEqual((refused.status, refused.json()["code"]), (429, "TooManyWaiters"))
        self.assertEqual((waiting.result().body, len(self.tasks())), (b"a", 1))

    @pytest.mark.nightly("long-operations")
    def test_an_unchanged_destination_is_not_checked_again(self) -> None:
        def put(token: str, **settings: dict) -> int:
            body = json.dumps({"command": "true", **settings}).encode()
            headers = {"Content-Type": "application/json"}
            return fetch(self.node.url, "PUT", f"{self.v1}/codes/step", body, headers, token).status

        self.deploy("next", ECHO)
        to, deployer = {"code": "next"}, self.scoped("deploy:step")
        self.assertEqual(put(deployer, on_success=to), 403)
        self.assertLess(put(self.token, on_success=to), 300)
        self.assertEqual(put(deployer, on_failure=to), 403)
        self.assertEqual(put(deployer, on_success={**to, "pool": "gpu"}), 403)
        self.output("code", "delete", "next", "--yes")
        self.assertLess(put(deployer, on_success=to), 300)
        self.assertEqual(put(self.token, on_success=to, on_failure=to), 404)

    def test_destinations_are_settings(self) -> None:
        def destinations() -> list[dict | None]:
            info = json.loads(self.output("code", "info", "step"))
            return [info.get("on_success"), info.get("on_failure")]

        self.deploy("next", ECHO)
        upload = ["code", "upload", "step", "--command", "exit 1"]
        both = "--on-success code:next --on-success-pool gpu --on-failure queue:failed".split()
        self.output(*upload, *both)
        expected = [{"code": "next", "pool": "gpu"}, {"queue": "failed"}]
        self.assertEqual(destinations(), expected)
        self.output(*upload, "--keep-settings")
        data = json.dumps({"name": "step", "image": "none", "command": "exit 1"})
        form = f'--b\r\nContent-Disposition: form-data; name="data"\r\n\r\n{data}\r\n--b--\r\n'
        headers = {"Content-Type": "multipart/form-data; boundary=b"}
        old = fetch(self.node.url, "POST", f"{self.v2}/codes", form.encode(), headers, self.token)
        self.assertEqual((old.status, destinations()), (200, expected))

        self.output(*upload, "--keep-settings", "--drop", "on_success", "--drop", "image")
        self.assertEqual(destinations(), [None, {"queue": "failed"}])
        handed_to = self.ended(self.invoke("step", b"input").task)["handed_to"]
        path = f"{self.v1}/queues/{handed_to['queue']}/messages/{handed_to['message']}"
        self.assertEqual(self.ok(self.call("GET", path))["body"], "input")
        self.output(*upload, "--drop", "on_failure")
        self.assertEqual(destinations(), [None, None])

        for wrong in ["next", "queue:", "code:step", "code:none"]:
            self.assertNotEqual(self.run_cli(*upload, "--on-success", wrong).returncode, 0, wrong)
        ambiguous = {"command": "true", "on_success": {"queue": "a", "code": "next"}}
        self.assertEqual(self.call("PUT", f"{self.v1}/codes/step", ambiguous).status, 400)


class OtherRunners(RunnerCases, OwnNode, ProjectTest):
    @pytest.mark.root
    def test_task_user(self) -> None:
        self.configure(task_user="54321:54322")
        self.start()
        self.check_results()

    def test_a_remote_runner(self) -> None:
        self.configure(runner_slots=0)
        self.start()
        self.start_runner()
        self.check_results()

    def test_a_drain_ends_a_wait_with_202(self) -> None:
        self.configure(runner_slots=0)
        self.start()
        self.deploy("echo", ECHO)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            waiting = pool.submit(self.invoke, "echo")
            wait_until("it waits", 30, lambda: self.request("GET", "/tasks").json()["tasks"])
            self.node.stop()
            self.assertEqual(waiting.result(30).status, 202)


class Failover(ClusterTest):
    @pytest.mark.slow
    def test_a_chain_hands_over_once_and_a_wait_ends_without_a_leader(self) -> None:
        self.start_cluster(3)
        self.create_project()
        leader, v1, count = self.leader(), "/v1/projects/p", 12
        node, other = (node for node in self.nodes if node is not leader)
        for name, destination in [("b", {"queue": "out"}), ("a", {"code": "b"})]:
            command = f'sleep 0.1; echo "$(cat) {name}" > "$RESULT_FILE"'
            settings = {"command": command, "on_success": destination, "concurrency_max": 2}
            # With the default grace, the tasks of the killed leader would wait for a minute.
            settings["disconnect_grace_ms"] = 0
            self.ok(node.call("PUT", f"{v1}/codes/{name}", settings))
        tasks = [{"code": "a", "payload": str(number)} for number in range(count)]
        self.ok(node.call("POST", f"{v1}/tasks", {"tasks": tasks}))

        def listed(path: str, key: str) -> list[dict]:
            with contextlib.suppress(Unsent, Unknown):
                return node.call("GET", v1 + path).body.get(key, [])
            return []

        def complete() -> list[dict]:
            return listed("/tasks?state=complete&per_page=100", "tasks")

        wait_until("the chain is running", 60, complete)
        leader.kill()
        wait_until("all steps are complete", 120, lambda: len(complete()) >= 2 * count)
        bodies = [
            message["body"] for message in listed("/queues/out/messages?count=100", "messages")
        ]
        self.assertCountEqual(bodies, [f"{number} a b\n" for number in range(count)])
        steps = listed("/tasks?per_page=100", "tasks")
        handed = [(task["id"], task["handed_to"]["task"]) for task in steps if task["code"] == "a"]
        parents = [(task["parent"], task["id"]) for task in steps if task["code"] == "b"]
        self.assertCountEqual(handed, parents)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            path = f"{v1}/codes/a/invoke?pool=unserved&wait_ms=100000"
            token = self.ok(node.call("POST", f"{v1}/tokens", {"role": "member"}))["token"]
            waiting = pool.submit(fetch, node.url, "POST", path, b"", token=token)
            wait_until("it waits", 30, lambda: listed("/tasks?state=waiting", "tasks"))
            other.kill()
            self.assertEqual(waiting.result(60).status, 202)
