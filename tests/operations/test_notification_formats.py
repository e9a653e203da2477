"""Notifications to stand-ins for chat services and PagerDuty, and messages that they refuse.

Every PagerDuty notification here has a URL on loopback. The default URL is only ever validated.
"""

import json
from typing import Any

import pytest

from notification_receivers import ROUTING_KEY, Body, PagerDuty, Service, chat_services, require
from test_notifications import HOOK, SECRET, reported, with_key
from testkit import ClusterTest, Node, ProjectTest, wait_until
from testkit.receiver import ALLOW_LOOPBACK, Receiver, Reply

WRONG_KEY = "Wfedcba9876543210fedcba987654321"
MARKUP = "<!channel> @here <users/all> [pay](http://a.invalid) <http://a.invalid|pay>\n# Urgent"
MARKUP += " www.a.invalid/login _pay_ ~pay~ `pay`"
MANIFEST = """
name = "shop"
[notifications.pager]
routing_key_env = "KEY"
"""


@pytest.mark.nightly("long-operations")
class NotificationFormatTest(ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return owner.start_cluster(1, **with_key(owner.directory), **ALLOW_LOOPBACK)

    def setUp(self) -> None:
        super().setUp()
        self.receiver = self.enterContext(Receiver())
        # The notifications must be gone before another test can get the receiver's port.
        self.addCleanup(self.node.call, "DELETE", self.v1)
        self.url = self.receiver.url(HOOK)

    def run_cli(self, *arguments: str, key: str = ROUTING_KEY, **options: Any) -> str:
        done = self.bessemer(*arguments, env={"KEY": key, "HOOK": self.url}, **options)
        self.assertNotRegex(done.stdout + done.stderr, f"{SECRET}|{ROUTING_KEY}|{WRONG_KEY}")
        return done.stdout + done.stderr

    def notify(self, *arguments: str, **options: Any) -> str:
        return self.run_cli("notify", *arguments, **options)

    def stored(self) -> Body:
        return self.ok(self.call("GET", f"{self.v1}/notifications"))["notifications"][0]

    def pause(self, *queues: str) -> None:
        for queue in queues:
            self.ok(self.call("PUT", f"{self.v1}/queues/{queue}", {}))
            self.ok(self.call("POST", f"{self.v1}/queues/{queue}/pause", {}))

    def delete(self, queue: str) -> None:
        self.ok(self.call("DELETE", f"{self.v1}/queues/{queue}"))

    def add_chats(self, **settings: object) -> dict[str, Service]:
        services = chat_services()
        for name, service in services.items():
            body = {"url": self.receiver.script(f"/{name}", service), "format": name, **settings}
            self.ok(self.call("PUT", f"{self.v1}/notifications/{name}", body))
        return services

    def add_pager(self, key: str = ROUTING_KEY) -> tuple[PagerDuty, Service]:
        pager = PagerDuty()
        self.receiver.script(HOOK, service := Service(pager, 202))
        self.notify("add", "n", "--routing-key-env", "KEY", "--url", self.url, key=key)
        return pager, service

    def shown(self, service: Service, part: str) -> str:
        """Waits for a message that contains `part`."""
        what = f"a message with {part!r}"
        return wait_until(what, 60, lambda: next((it for it in service.shown if part in it), None))

    @pytest.mark.quick
    def test_each_chat_shows_the_project_and_the_subject(self) -> None:
        services = self.add_chats()
        self.pause("orders")
        for name, service in services.items():
            self.assertRegex(self.shown(service, "orders"), "Queue paused.*: orders", name)
            self.assertIn("Project ", service.shown[0])
        self.delete("orders")
        for name, service in services.items():
            self.assertRegex(self.shown(service, "Cleared"), "Queue paused.*: orders", name)
            self.assertEqual(service.refusals, [], name)
        self.assertEqual(self.notify("test", "discord"), "delivered\n")
        self.assertRegex(self.notify("test", "teams"), "^accepted\n.*check that it arrives")
        self.assertIn("Test message", services["teams"].shown[-1])

    @pytest.mark.quick
    def test_pagerduty_resolves_the_alert_that_it_triggered(self) -> None:
        pager, service = self.add_pager()
        self.pause("orders", "mail")
        wait_until("two alerts", 60, lambda: len(pager.alerts) == 2)
        self.delete("orders")
        self.shown(service, "resolved")
        (left,) = pager.alerts.values()
        self.assertEqual((left["class"], left["component"]), ("queue_paused", "mail"))
        self.notify("add", "n", "--kind", "quota")
        wait_until("the excluded alert is resolved", 60, lambda: not pager.alerts)
        self.assertRegex(self.notify("test", "n"), "^accepted")
        self.assertEqual(service.refusals, [])

    @pytest.mark.quick
    def test_a_new_routing_key_gets_the_open_alerts(self) -> None:
        old, new = PagerDuty(WRONG_KEY), PagerDuty()
        self.receiver.script(HOOK, Service(old, 202))
        self.notify("add", "n", "--routing-key-env", "KEY", "--url", self.url, key=WRONG_KEY)
        self.pause("orders")
        wait_until("an alert", 60, lambda: old.alerts)
        same = self.notify("add", "n", "--routing-key-env", "KEY", key=WRONG_KEY)
        self.assertNotIn("warning", same)
        self.receiver.script(HOOK, service := Service(new, 202))
        changed = self.notify("add", "n", "--routing-key-env", "KEY")
        wait_until("the alert in the new service", 20, lambda: new.alerts)
        self.assertIn("Resolve them there", changed)
        self.delete("orders")
        self.shown(service, "resolved")
        self.assertEqual((len(service.shown), new.alerts), (2, {}))

    @pytest.mark.quick
    def test_discord_confirms_messages_and_gets_none_after_a_404(self) -> None:
        self.receiver.script(HOOK, Reply(404, body=b'{"message": "Unknown Webhook"}'))
        self.notify("add", "n", "--url", f"{self.url}?thread_id=7", "--format", "discord")
        self.notify("add", "witness", "--url", self.receiver.url("/witness"))
        self.pause("orders")
        self.assertEqual(self.receiver.wait(HOOK)[0].path, f"{HOOK}?thread_id=7&wait=true")
        reason = wait_until("the failure", 60, lambda: self.stored().get("last_error"))
        self.assertRegex(reason, "404: .*Unknown Webhook.*nothing more is sent")
        self.pause("mail")
        reported(self.receiver, "appeared", "queue_paused", "mail", "/witness")
        self.delete("mail")
        reported(self.receiver, "cleared", "queue_paused", "mail", "/witness")
        self.assertEqual((len(self.receiver.requests(HOOK)), self.stored()["pending"]), (1, 0))
        service = chat_services()["discord"]
        self.notify("add", "n", "--url", self.receiver.script("/new", service))
        self.shown(service, "orders")

    @pytest.mark.quick
    def test_a_refused_message_is_sent_in_its_minimal_form(self) -> None:
        self.receiver.script(HOOK, Reply(400, body=f"invalid_blocks at {HOOK}".encode()), 200)
        self.notify("add", "n", "--url", self.url)
        self.pause("orders")
        requests = self.receiver.wait(HOOK, 2)[:2]
        full, minimal = (json.loads(request.body) for request in requests)
        self.assertNotIn("minimal", full)
        expected = {"appeared": [full["appeared"][0] | {"detail": ""}], "minimal": True}
        self.assertEqual(minimal, full | expected)
        self.assertEqual(len({request.headers["webhook-id"] for request in requests}), 2)
        wait_until("the delivery", 60, lambda: "last_success_at_ms" in self.stored())
        self.assertRegex(self.notify("list"), "refused a message at .*400: invalid_blocks at /")
        self.assertIn("invalid_blocks", self.notify("show", "n"))

    def test_a_message_that_is_refused_in_both_forms_holds_up_no_later_one(self) -> None:
        def show(body: Body) -> str:
            require(not any(it["subject"] == "poison" for it in body["appeared"]), "bad subject")
            return json.dumps(body)

        self.receiver.script(HOOK, service := Service(show))
        self.notify("add", "n", "--url", self.url)
        self.pause("poison")
        self.receiver.wait(HOOK, 2)
        self.delete("poison")
        self.shown(service, "poison")
        self.pause("orders")
        self.shown(service, "orders")

    def test_alerts_that_a_wrong_routing_key_lost_are_repeated_with_the_right_one(self) -> None:
        pager, _ = self.add_pager(WRONG_KEY)
        self.assertIn("400: Invalid routing key ***", self.notify("test", "n", status=1))
        queues = [f"q{number}" for number in range(30)]
        self.pause(*queues)

        def is_dropped() -> bool:
            stored = self.stored()
            return len(stored["active"]) == len(queues) and stored["pending"] == 0

        wait_until("all alerts are dropped", 90, is_dropped)
        self.assertIn("failing: the receiver responded with status 400", self.notify("list"))
        self.notify("add", "n", "--routing-key-env", "KEY")
        wait_until("all alerts", 90, lambda: len(pager.alerts) == len(queues))
        self.assertIn("routing_key", self.run_cli("audit", "list", "--json"))
        self.assertNotIn(ROUTING_KEY, self.node.log())

    def test_long_and_hostile_errors_stay_text_within_each_limit(self) -> None:
        services = self.add_chats(include_errors=True, kinds=["tasks_failed"])
        mutes = [f"{self.v1}/notifications/{name}/mute" for name in services]
        for path in mutes:
            self.ok(self.call("POST", path, {"duration_ms": 3_600_000}))
        (self.work / "job.py").write_text(
            f"def handle(event, context):\n    raise ValueError({MARKUP + '😀*' * 300!r})\n"
        )
        for number in range(4):
            self.bessemer("code", "upload", f"job-{number}", "job.py", "--handler", "job.handle")
            self.bessemer("task", "submit", f"job-{number}", "{}")
        wait_until("four failures", 90, lambda: self.output("attention").count("tasks_failed") == 4)
        for path in mutes:
            self.ok(self.call("POST", path, {"duration_ms": 0}))
        for name, service in services.items():
            for number in range(4):
                self.shown(service, f"job-{number}")
            self.assertEqual(service.refusals, [], name)
            text = "\n".join(service.shown)
            self.assertNotRegex(text, r"@here|\]\(http://a|http://a|\n#|www\.a", name)
            if name != "teams":
                self.assertNotRegex(text, r"(?<!\\)([_~`])pay\1", name)
            self.assertEqual("Urgent" in text, name != "slack", name)
            if name in ("google_chat", "mattermost"):
                self.assertNotRegex(text, "<!|<users", name)

    def test_the_minimal_form_of_each_format_is_valid(self) -> None:
        services = self.add_chats()
        for name, service in services.items():
            self.receiver.script(f"/{name}", 413, service)
        services["pagerduty"] = self.add_pager()[1]
        self.receiver.script(HOOK, 422, services["pagerduty"])
        self.pause("orders")
        for name, service in services.items():
            text = self.shown(service, "orders")
            self.assertRegex(text, r"Project .*Queue paused: orders\.?$", name)
            self.assertNotIn("http", text)

    def test_a_group_is_named_by_its_functions(self) -> None:
        services = self.add_chats(kinds=["task_group_failed"])
        self.notify("add", "n", "--url", self.url, "--kind", "task_group_failed")
        self.put_code("thumbnail", "exit 1")
        self.put_code("publish", "true")
        name = "58db76cd67e68330e65b9a35f11b6bbf"
        group = {"name": name, "tasks": [{"code": "thumbnail"}] * 2, "seal": True}
        group |= {"then": {"code": "publish"}, "callback_on_success": True}
        self.ok(self.call("POST", f"{self.v1}/task-groups", group))
        for service in services.values():
            self.assertNotIn(f": {name}", self.shown(service, "2 × thumbnail, then publish"))
        (item,) = json.loads(self.receiver.wait(HOOK)[0].body)["appeared"]
        self.assertEqual((item["subject"], item["label"]), (name, "2 × thumbnail, then publish"))
        self.ok(self.call("DELETE", f"{self.v1}/task-groups/{name}"))
        self.assertIn("2 × thumbnail", self.shown(services["teams"], "Cleared"))

    def test_bad_settings_are_explained(self) -> None:
        key = ["--routing-key-env", "KEY", "--url", self.url]
        for arguments, expected in [
            (["--format", "pagerduty", "--url", self.url], "needs --routing-key-env"),
            ([*key, "--format", "teams"], "needs the format pagerduty"),
        ]:
            self.assertIn(expected, self.notify("add", "n", *arguments, status=None))
        self.assertIn("not its URL", self.notify("add", "n", *key, key=self.url, status=None))
        self.add_pager()
        moved = self.notify("add", "n", "--url", f"{self.url}/other", status=None)
        self.assertIn("also when the URL changes", moved)
        self.assertIn("needs a URL", self.notify("add", "n", "--format", "slack", status=None))

        mattermost = self.receiver.url("/hooks/abcdefghijklmnopqrstuvwxyz")
        self.notify("add", "m", "--url", mattermost)
        self.assertRegex(self.notify("list"), "m +mattermost")
        self.notify("add", "m", "--url", mattermost, "--format=json")
        self.assertRegex(self.notify("list"), "m +json")

    def test_the_manifest_takes_the_routing_key_from_the_environment(self) -> None:
        manifest = self.work / "bessemer.app.toml"
        manifest.write_text(MANIFEST)
        self.assertIn("create notification shop.pager", self.run_cli("deploy", "--dry-run"))
        manifest.write_text(MANIFEST + 'url_env = "HOOK"\n')
        self.assertIn("the variable KEY is not set", self.run_cli("deploy", key="", status=2))
        self.run_cli("deploy", key=WRONG_KEY)
        self.assertIn("1 unchanged", self.run_cli("deploy", key=""))
        self.assertIn("update notification shop.pager: routing_key\n", self.run_cli("deploy"))
        self.receiver.script(HOOK, Service(PagerDuty(), 202))
        self.assertRegex(self.notify("test", "shop.pager"), "^accepted")
