"""The egress API and CLI on a node with three Raft groups, with stand-ins for egress runners.

Addresses are only data here: nothing connects to them, and no firewall rule is changed.
"""

import http.client
import json

import pytest

from egress_support import VERIFIED_AT_MS, FakeRunner
from testkit import ADMIN_TOKEN, ProjectTest, wait_until

GROUPS = 3
A, B, C = "203.0.113.9", "203.0.113.10", "203.0.113.11"
WRONG = "198.51.100.1"
HOSTILE = "no\r\nnft\x1b[2J\u202e"


@pytest.mark.nightly("long-operations")
class EgressTest(ProjectTest):
    """Each test starts without assignments and without egress runners."""

    config = {"groups": GROUPS}

    def setUp(self):
        super().setUp()
        self.addCleanup(self.reset)

    def reset(self):
        found = self.cluster_view()
        for project in (one["project"] for one in found["projects"]):
            self.ok(self.post("release", project=project, all=True))
            self.ok(self.node.call("PUT", f"/v1/projects/{project}/egress/rules", {"rules": []}))
        if left := [one["address"] for one in self.cluster_view()["addresses"]]:
            self.ok(self.post("release", addresses=left))

    def runner(self, name, *addresses, **settings):
        token = self.ok(self.node.call("GET", "/v1/pools/default/token"))["token"]
        runner = FakeRunner(self.node.http, token, GROUPS, name, addresses=addresses, **settings)
        self.addCleanup(runner.stop)
        return runner

    def post(self, verb, **body):
        return self.node.call("POST", f"/v1/egress/{verb}", body, timeout_s=60)

    def assign(self, *addresses, **body):
        return self.ok(self.post("assign", addresses=addresses, **{"project": self.project} | body))

    def egress(self, *arguments, status=0):
        """Runs `bessemer egress` as an operator whose default project is this test's."""
        done = self.run_cli("egress", *arguments, token=ADMIN_TOKEN)
        self.assertEqual(done.returncode, status, done)
        return done

    def view(self, project=None):
        return self.ok(self.node.call("GET", f"/v1/projects/{project or self.project}/egress"))

    def cluster_view(self):
        return self.ok(self.node.call("GET", "/v1/egress"))

    def uses(self, project=None):
        found = self.view(project)
        return found["source"], [one["address"] for one in found["addresses"]]

    def first_address(self, **expected):
        """Waits until the project's first address has these fields."""

        def look():
            found = self.view()["addresses"][0]
            return found if all(found.get(key) == expected[key] for key in expected) else None

        return wait_until(f"an address with {expected}", 60, look)

    def get(self, path, accept=None):
        connection = http.client.HTTPConnection(self.node.http, timeout=30)
        self.addCleanup(connection.close)
        headers = {"Authorization": f"Bearer {self.token}"} | ({"Accept": accept} if accept else {})
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return response.status, response.headers.get_content_type(), response.read().decode()

    @pytest.mark.quick
    def test_assign_release_and_return_to_the_hosts(self):
        self.assertEqual(self.uses(), ("host", []))
        done = self.egress("assign", B, A, A, "--project", self.project)
        self.assertEqual(done.stdout, f"project {self.project} uses {A} {B}\n")
        self.assertIn(f"No live runner declares {A}, {B}", done.stderr)
        self.assertEqual(self.assign(A)["addresses"], [A, B])
        self.assertEqual(self.view()["addresses"][0]["state"], "unheld")

        self.assertEqual(self.egress("release", A).stderr, "")
        last = self.egress("release", B, "--json")
        self.assertEqual(json.loads(last.stdout)["released"], [B])
        self.assertIn(f"Project {self.project} has no egress address", last.stderr)
        self.assertEqual(self.uses(), ("own", []))
        self.assertIn("is not assigned", self.egress("release", B, status=3).stderr)
        for _ in range(2):
            self.egress("release", "--all", "--project", self.project)
            self.assertEqual(self.uses(), ("host", []))

        records = self.ok(self.call("GET", f"{self.v1}/audit"))["records"]
        self.assertEqual(
            [(one["action"], one["detail"]) for one in reversed(records[:6])],
            [
                ("assign_egress", f"addresses={A},{B}"),
                ("assign_egress", f"addresses={A}"),
                ("release_egress", f"addresses={A}"),
                ("release_egress", f"addresses={B}"),
                *[("release_egress", "all=true")] * 2,
            ],
        )

    def test_a_default_project_is_never_changed(self):
        self.assertEqual(self.egress("assign", A, "--set", "s").stdout, f"set s has {A}\n")
        for arguments in (
            ["assign", B],
            ["assign", "--set", "s"],
            ["assign", B, "--set", "s", "--project", ""],
            ["release", "--all"],
            ["rules", "set", "deny 0.0.0.0/0"],
            ["rules", "clear"],
        ):
            self.assertIn("--project", self.egress(*arguments, status=2).stderr)
        self.assertEqual(self.cluster_view()["projects"], [])

    def test_a_project_is_found_by_its_name(self):
        created = self.ok(self.node.call("POST", "/v1/projects", {"name": "by name"}))["id"]
        self.egress("assign", A, "--project", "by name")
        self.assertEqual(self.uses(created), ("own", [A]))
        self.assertEqual(self.egress("list", "--plain", "--project=by name").stdout, f"{A}\n")
        self.egress("release", A, "--project", "by name")
        self.assertEqual(self.uses(created), ("own", []))
        records = self.ok(self.node.call("GET", "/v1/audit?per_page=100"))["records"]
        self.assertEqual([one for one in records if one["project"] == "by name"], [])

    def test_projects_of_every_group_share_a_set(self):
        others = [f"shares-{number}" for number in range(8)]
        self.assign(A, B, set="shared")
        for project in others:
            self.create_project(project)
            self.assign(set="shared", project=project)
            self.assertEqual(self.uses(project), ("set", [A, B]))
        projects = [*others, self.project]
        expected = [{"name": "shared", "addresses": [A, B], "projects": projects}]
        self.assertEqual(self.cluster_view()["sets"], expected)
        self.assertRegex(self.egress("list").stdout, rf"shared +{A},{B} +shares-0,")

        for shown in (self.output("egress", "list"), self.output("egress", "list", "--json")):
            self.assertIn(A, shown)
            self.assertNotIn("shares-", shown)
        self.assertEqual(self.call("GET", "/v1/projects/shares-0/egress").status, 403)
        self.assertEqual(self.run_cli("egress", "release", A).returncode, 6)
        [warning] = self.ok(self.post("release", addresses=[A, B]))["warnings"]
        self.assertIn("shares-7 and 1 more have no egress address", warning)

    def test_switching_needs_replace_and_releases_own_addresses(self):
        self.assign(A)
        self.assign(B, set="s", project="")
        switch = ["assign", "--set", "s", "--project", self.project]
        self.assertIn("replace", self.egress(*switch, status=2).stderr)
        self.assertEqual(self.uses(), ("own", [A]))
        self.assertIn(f"released {A}\n", self.egress(*switch, "--replace").stdout)
        self.assertEqual(self.uses(), ("set", [B]))
        self.assertEqual(self.assign(A, replace=True)["released"], [])
        self.assertEqual(self.assign(C, replace=True)["released"], [A])
        self.assertEqual(self.uses(), ("own", [C]))
        self.assertEqual([one["address"] for one in self.cluster_view()["addresses"]], [B, C])

    def test_addresses_outlive_their_project(self):
        self.assign(A, B)
        self.ok(self.node.call("DELETE", self.v1))
        self.assertIn("was deleted", self.egress("list").stderr)
        self.assertEqual(self.post("assign", set="s", addresses=[A]).status, 409)
        self.egress("release", A)
        self.assertIn(B, self.egress("release", "--all", "--project", self.project).stdout)
        self.assertEqual(self.cluster_view()["addresses"], [])

    @pytest.mark.quick
    def test_a_refused_request_changes_nothing(self):
        self.assign(A, set="taken", project="")
        before, own = self.cluster_view(), {"project": self.project}
        many = [f"198.18.0.{number}" for number in range(256)]
        for verb, body, code in [
            ("assign", own | {"addresses": [B, A]}, "EgressAddressTaken"),
            ("assign", own | {"set": "none"}, "EgressSetMissing"),
            ("assign", {"project": "none", "addresses": [B]}, "ProjectMissing"),
            ("assign", {"project": "none", "set": "s", "addresses": [B]}, "ProjectMissing"),
            ("assign", own | {"addresses": many}, "SettingInvalid"),
            ("assign", own | {"addresses": [B, "127.0.0.1"]}, "SettingInvalid"),
            ("assign", own | {"addresses": ["2001:db8::1"]}, "RequestMalformed"),
            ("assign", own | {"addresses": [f"{B}/32"]}, "RequestMalformed"),
            ("assign", own | {"set": "a b\n", "addresses": [B]}, "SettingInvalid"),
            ("assign", {"set": "s", "addresses": [B], "replace": True}, "SettingInvalid"),
            ("assign", own, "SettingInvalid"),
            ("assign", {"addresses": [B]}, "SettingInvalid"),
            ("release", {"addresses": [A, B]}, "EgressAddressMissing"),
            ("release", own | {"addresses": [A]}, "SettingInvalid"),
            ("release", own, "SettingInvalid"),
            ("release", {"all": True}, "RequestMalformed"),
            ("release", own | {"all": True, "addresses": [A]}, "RequestMalformed"),
            ("release", {"project": "none", "all": True}, "ProjectMissing"),
            ("verify", {"project": "none"}, "ProjectMissing"),
            ("verify", {"wait_ms": 120_001}, "WaitOutOfRange"),
        ]:
            self.assertEqual(self.post(verb, **body).body.get("code"), code, body)
        rule = {"action": "deny", "network": "10.0.0.0/8"}
        for rules in [
            [rule | {"network": "10.0.0.1/8"}],
            [rule | {"network": "010.0.0.0/8"}],
            [rule | {"network": "10.0.0.0/33"}],
            [rule | {"network": "example.com"}],
            [rule | {"first_port": 0}],
            [rule | {"first_port": 65536}],
            [rule | {"first_port": 2, "last_port": 1}],
            [rule | {"last_port": 1}],
            [{"network": "10.0.0.0/8"}],
            [rule] * 65,
            None,
        ]:
            refused = self.node.call("PUT", f"{self.v1}/egress/rules", {"rules": rules})
            self.assertEqual(refused.status, 400, rules)
        self.assertEqual(self.cluster_view(), before)

    def test_the_plain_list_ignores_the_state(self):
        path = f"{self.v1}/egress"
        self.assertEqual(self.get(path, "text/plain"), (200, "text/plain", ""))
        self.assertEqual(self.output("egress", "list", "--plain"), "")
        self.runner("broken", A, failure="absent")
        self.assign(B, A)
        self.assertIn("absent", self.first_address(state="failed", holder=None)["detail"])
        self.assertNotIn("absent", self.ok(self.call("GET", path))["addresses"][0]["detail"])
        self.assertEqual(self.cluster_view()["addresses"][0]["detail"], "broken: absent")
        expected = (200, "text/plain", f"{A}\n{B}\n")
        self.assertEqual(self.get(path, "Text/Plain; charset=utf-8"), expected)
        self.assertEqual(self.get(f"{path}?format=text&stale=true"), expected)
        self.assertEqual(self.output("egress", "list", "--plain"), expected[2])
        for accept in (None, "*/*", "application/json, text/plain, */*"):
            self.assertEqual(self.get(path, accept)[1], "application/json")
        self.assertEqual(self.get(f"{path}?format=json", "text/plain")[1], "application/json")
        self.assertEqual(self.get(f"{path}?format=csv")[0], 400)
        self.assertEqual(self.get("/v1/projects/none/egress?format=text")[0], 403)
        self.assertEqual(self.egress("list", "--plain", "--project", "none", status=3).stdout, "")

    def test_rules_are_listed_as_they_were_written(self):
        own = ["--project", self.project]
        rules = [
            "allow 10.8.0.0/24",
            "deny 0.0.0.0/0:25",
            "allow 192.0.2.7:5432-5440/tcp",
            "allow 192.0.2.0/24/udp",
        ]
        done = self.egress("rules", "set", *own, "--default", "deny", *rules)
        self.assertIn("container_engine", done.stderr)
        lines = self.output("egress", "rules", "list").splitlines()
        self.assertEqual([line.split(None, 1)[1] for line in lines[1:6]], [*rules, "deny"])
        ports = {"protocol": "tcp", "first_port": 5432, "last_port": 5440}
        third = {"action": "allow", "network": "192.0.2.7/32"} | ports
        self.assertEqual(self.view()["rules"][2], third)
        record = self.ok(self.call("GET", f"{self.v1}/audit"))["records"][0]
        self.assertIn("default=deny rules=allow:10.8.0.0/24,deny:0.0.0.0/0:25,", record["detail"])

        for bad in (
            "allow",
            "permit 10.0.0.0/8",
            "deny ::/0",
            "deny 10.0.0.1:0",
            "deny 1.2.3.4/gre",
        ):
            self.egress("rules", "set", *own, bad, status=2)
        self.egress("rules", "set", *own, status=2)
        for name, denied in (("a", 2), ("b", 3)):
            self.runner(name, denied=denied)
        wait_until("denials are summed", 60, lambda: self.view()["denied_connections"] == 5)
        self.egress("rules", "clear", *own)
        self.assertEqual((self.view()["rules"], self.view()["default_action"]), ([], "allow"))

    @pytest.mark.quick
    def test_verify_reports_a_mismatch_although_a_standby_takes_over(self):
        self.assertIn("no egress address", self.egress("verify", status=1).stderr)
        first = self.runner("first", A, C)
        done = self.assign(A)
        self.assertEqual((done["pending_runners"], done["warnings"]), ([], []))
        self.runner("second", A)
        found = self.first_address(state="ready", holder="first", standbys=["second"])
        self.assertEqual((found["local_address"], found["provider"]), ("10.0.0.9", "static"))
        verification = {"time": VERIFIED_AT_MS, "result": "match", "detail": ""}
        self.assertEqual(found["verification"], verification)
        self.assertEqual(self.cluster_view()["unassigned"], [{"address": C, "runners": ["first"]}])
        self.assertRegex(self.egress("verify").stdout, rf"{A} +first +match")

        self.assign(B, set="nobody", project="")
        self.assertRegex(self.egress("verify", status=1).stdout, rf"{B} +- +inconclusive")
        self.egress("verify", "--project", self.project)
        first.seen = WRONG
        failed = self.egress("verify", "--project", self.project, status=1)
        self.assertRegex(failed.stdout, rf"{A} +first +mismatch +{WRONG}")
        self.first_address(state="ready", holder="second", standbys=[])
        problem = {"runner": "first", "address": A, "detail": f"The echo server saw {WRONG}"}
        self.assertEqual(self.cluster_view()["problems"], [problem])

    @pytest.mark.quick
    def test_a_move_waits_for_tasks_and_can_be_cancelled(self):
        def state(task):
            return self.ok(self.call("GET", f"{self.v1}/tasks/{task}"))

        self.assertIn("not assigned", self.egress("move", A, status=3).stderr)
        self.runner("busy", A)
        self.assign(A)
        self.assertIn("has no standby", str(self.post("move", address=A).body))
        self.runner("spare", A)
        for body in ({"to": "nobody"}, {"to": "spare", "cancel": True}, {"address": "x"}):
            self.assertEqual(self.post("move", **{"address": A} | body).status, 400, body)
        self.put_code("code", "true")
        self.addCleanup(self.call, "DELETE", f"{self.v1}/codes/code")
        running = self.output("task", "submit", "code").strip()
        wait_until("an attempt", 60, lambda: state(running).get("attempts"))

        late = self.egress("move", A, "--wait-secs", "2", status=1)
        self.assertIn("the move continues", late.stderr)
        self.assertRegex(self.egress("list").stdout, "ready +busy .*Moving to spare")

        def held_back():
            task = self.output("task", "submit", "code").strip()
            return "is moving from runner busy" in self.output("task", "explain", task) and task

        waiting = wait_until("a task that waits for the move", 60, held_back)
        self.assertIn("is held by busy", self.egress("move", A, "--cancel").stdout)
        wait_until("its attempt", 60, lambda: state(waiting).get("attempts"))
        self.assertEqual(len(state(running)["attempts"]), 1)

    def test_an_address_leaves_a_drained_holder_and_returns_on_request(self):
        self.runner("old", A)
        self.assign(A)
        self.runner("new", A)
        self.ok(self.node.call("POST", "/v1/runners/old/drain", {}))
        self.first_address(state="ready", holder="new", moving_to=None)
        self.assertEqual(self.post("move", address=A, to="old").status, 400)
        self.ok(self.node.call("POST", "/v1/runners/old/undrain", {}))
        for _ in range(2):
            done = self.egress("move", A, "--to", "old", "--wait-secs", "60")
            self.assertEqual(done.stdout, f"{A} is held by old\n")
        record = self.ok(self.node.call("GET", "/v1/audit"))["records"][0]
        self.assertEqual((record["action"], record["target"]), ("move_egress", A))

    def test_an_external_address_shows_its_worst_holder(self):
        self.runner("good", A, provider="external")
        self.runner("stray", A, provider="external", seen=WRONG)
        self.assign(A)
        found = self.first_address(state="mismatch", holder="stray", holders=["good", "stray"])
        self.assertEqual((found["verification"]["seen"], found.get("local_address")), (WRONG, None))
        checks = json.loads(self.egress("verify", "--json", status=1).stdout)["checks"]
        results = [(one["runner"], one["result"]) for one in checks]
        self.assertEqual(results, [("good", "match"), ("stray", "mismatch")])

    def test_a_waiting_task_is_explained_and_its_attempt_has_the_address(self):
        def explains(text):
            path = f"{self.v1}/tasks/{task}/explain"
            wait_until(text, 60, lambda: text in self.ok(self.call("GET", path)).get("hint", ""))

        self.assign(A)
        self.ok(self.post("release", addresses=[A]))
        self.put_code("code", "true")
        task = self.output("task", "submit", "code").strip()
        explains("has none")
        self.assign(A)
        self.assertIn("egress_addresses", self.output("task", "explain", task))
        self.assertIn(A, self.ok(self.call("GET", f"{self.v2}/tasks/{task}"))["msg"])
        runner = self.runner("box", A, containers=False, problem="no nft", failure="absent")
        explains("container_engine")
        runner.containers = True
        explains("runner box has no firewall rules")
        runner.problem = ""
        explains("holds such an address")
        runner.failure = ""
        path = f"{self.v1}/tasks/{task}"
        [attempt] = wait_until(
            "an attempt", 60, lambda: self.call("GET", path).body.get("attempts")
        )
        self.assertEqual((attempt["runner"], attempt["egress_address"]), ("box", A))
        self.assertIn(f'"egress_address": "{A}"', self.output("task", "info", task))
        self.ok(self.call("DELETE", f"{self.v1}/codes/code"))

    def test_a_push_queue_says_why_it_waits(self):
        self.assign(A)
        for queue, url in (("http", f"{self.node.url}/none"), ("inner", "ironmq:///copy")):
            self.output("queue", "create", queue, "--subscriber", f"s={url}")
        self.assertIn("no node holds", self.output("queue", "subscriber", "list", "http"))
        self.assertNotIn("no node holds", self.output("queue", "subscriber", "list", "inner"))
        message = self.output("queue", "post", "http", "a").strip()
        status = self.ok(self.call("GET", f"{self.v1}/queues/http/messages/{message}/subscribers"))
        self.assertIn("no node holds", status["hint"])
        self.ok(self.call("DELETE", f"{self.v1}/queues/http"))

    @pytest.mark.quick
    def test_text_from_a_runner_stays_text(self):
        self.runner(HOSTILE, A, C, problem=HOSTILE, failure=HOSTILE)
        outputs = [
            self.egress("assign", A, "--project", self.project).stderr,
            self.egress("list").stdout,
            self.egress("list", "--project", self.project).stdout,
            self.egress("verify", status=1).stdout,
        ]
        for text in outputs:
            self.assertIn(r"no\r\nnft\x1b[2J\u{202e}", text)
        for text in [*outputs, self.egress("list", "--json").stdout]:
            self.assertTrue(text.replace("\n", "").isprintable(), text)
            self.assertNotIn("\nnft", text)
