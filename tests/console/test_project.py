"""The Project page: each action is driven in the browser, and its effect is read from the API."""

import csv
import datetime
import time
from typing import Any

from actions import ActionTest
from console_support import expect

HOSTILE = "<img src=x onerror=alert(1)>\x1b[2J" + "w" * 200
FORMULA = '=HYPERLINK("x","a,b")'
CLIPBOARD = {"permissions": ["clipboard-read", "clipboard-write"]}
DAY_MS = 86_400_000


class Access(ActionTest):
    def listed(self, name: str) -> dict[str, Any] | None:
        tokens = self.api("GET", "tokens?per_page=100")["tokens"]
        return next((token for token in tokens if token["name"] == name), None)

    def test_tokens(self) -> None:
        self.api("POST", "tokens", {"name": HOSTILE, "role": "reader"})
        own = self.api("POST", "tokens", {"name": "mine", "role": "owner"})["token"]
        page = self.open("project", token=own, **CLIPBOARD)
        expect(self.rows("Tokens", "<img src=x")).to_contain_text("␛[2J")
        self.check_page()

        self.press("Create token")
        self.dialog().get_by_label("Access").select_option("Scoped")
        self.submit("Create", Name="checkout", Permissions="fly:away")
        self.refused("fly")
        self.dialog().get_by_label("Expires").select_option("At a set time")
        self.submit("Create", Permissions="post:a-*\nread:b", Local_time="2001-01-01T00:00")
        self.refused("must be in the future")
        self.check_page()
        self.dialog().get_by_label("Expires").select_option("In 7 days")
        self.submit("Create")
        self.press("Copy token")
        secret = page.evaluate("navigator.clipboard.readText()")
        self.api("POST", "queues/a-1/messages", {"messages": [{"body": "x"}]}, token=secret)
        created = self.listed("checkout") or {}
        self.assertEqual(created["allow"], ["post:a-*", "read:b"])
        self.assertAlmostEqual((created["expires_at_ms"] - time.time() * 1000) / DAY_MS, 7, 1)
        self.check_page()
        page.keyboard.press("Escape")
        expect(self.rows("Tokens", "checkout")).to_contain_text("post:a-*")
        self.assertNotIn(secret, page.content())

        self.press("Create token")
        self.dialog().get_by_label("Access").select_option("Member")
        self.dialog().get_by_label("Expires").select_option("Never")
        self.submit("Create", Name="deploy")
        self.submit("Close")
        deploy = self.listed("deploy") or {}
        self.assertEqual((deploy["role"], deploy.get("expires_at_ms")), ("member", None))

        self.rows("Tokens", "checkout").get_by_role("button", name="Revoke").click()
        self.submit("Revoke token")
        expect(self.rows("Tokens", "checkout")).to_have_count(0)
        self.assertIsNone(self.listed("checkout"))
        self.rows("Tokens", "This session").get_by_role("button", name="Revoke").click()
        expect(self.dialog()).to_contain_text("You are signed in with this token")
        self.check_page()
        self.submit("Revoke and sign out")
        expect(page.get_by_text("Your session has ended")).to_be_visible()
        self.assertIsNone(self.listed("mine"))

    def test_access_keys(self) -> None:
        page = self.open("project/access-keys", **CLIPBOARD)
        self.press("Create access key")
        self.dialog().get_by_label("Access").select_option("Scoped")
        self.submit("Create", Name="celery", Permissions="post:a-*")
        self.press("Copy secret access key")
        secret = page.evaluate("navigator.clipboard.readText()")
        self.assertRegex(secret, "^[0-9a-f]{40}$")
        keys = self.api("GET", "access-keys")["access_keys"]
        (key,) = (one for one in keys if one["name"] == "celery")
        expect(self.dialog()).to_contain_text(key["id"])
        expect(self.dialog()).to_contain_text(key["account"])
        self.check_page()
        page.keyboard.press("Escape")
        expect(self.rows("Access keys", "celery")).to_contain_text("post:a-*")
        self.assertNotIn(secret, page.content())
        self.check_page()

        self.rows("Access keys", "celery").get_by_role("button", name="Revoke").click()
        self.submit("Revoke access key")
        expect(self.rows("Access keys", "celery")).to_have_count(0)
        self.assertNotIn(key, self.api("GET", "access-keys")["access_keys"])

    def test_a_secret_with_stray_white_space_gets_a_warning(self) -> None:
        page = self.open("project", role="member")
        self.press("Set secret")
        self.submit("Save", Name="SPACED", Value="correct horse ")
        expect(page.get_by_text("The value ends with a space")).to_be_visible()
        self.check_page()
        self.api("DELETE", "secrets/SPACED")

    def test_secrets(self) -> None:
        page = self.open("project", role="member", **CLIPBOARD)
        expect(page.get_by_text("bessemer secret set DB_PASSWORD")).to_be_visible()
        self.press("Set secret")
        self.submit("Save", Name="no good", Value="first-value")
        self.refused("letters")
        self.check_page()
        self.submit("Save", Name="KEY")
        self.rows("Secrets", "KEY").get_by_role("button", name="Replace").click()
        page.evaluate("navigator.clipboard.writeText('line one\\nline two')")
        self.dialog().get_by_label("Value").press("Control+V")
        expect(self.dialog().get_by_label("Several lines")).to_be_checked()
        self.submit("Replace value")
        self.closed()
        self.assertNotIn("line one", page.content())
        self.check_page()

        (self.nodes.directory / "count.sh").write_text('echo "$KEY" | tr "a-z\\n" "A-Z+"')
        self.cli("code", "upload", "count", "count.sh", "--secret", "KEY")
        self.assertIn("LINE ONE+LINE TWO+", self.cli("task", "submit", "count", "--follow"))

        self.press("Delete KEY")
        self.submit("Delete secret")
        expect(page.get_by_text("No secrets")).to_be_visible()
        self.assertEqual(self.api("GET", "secrets")["secrets"], [])
        page.goto(self.url("project/tokens"))
        expect(page.get_by_text("This needs the owner role")).to_be_visible()


class Reports(ActionTest):
    def test_quotas_and_egress(self) -> None:
        self.api("PATCH", "", {"quota": {"messages_max": 10}})
        self.api("POST", "queues/full/messages", {"messages": [{"body": "x"}] * 9})
        page = self.open("project/quotas", role="reader", **CLIPBOARD)
        expect(page.get_by_role("meter", name="Messages")).to_have_attribute("aria-valuenow", "90")
        expect(page.get_by_role("meter", name="Schedules")).to_be_visible()
        self.check_page()

        self.tab("Egress")
        expect(page.get_by_text("bessemer egress assign")).to_be_visible()
        # These addresses are only data: no runner holds them, and nothing connects to them.
        addresses = ["203.0.113.7", "203.0.113.8"]
        rule = {"action": "allow", "network": "198.51.100.0/24", "first_port": 80, "last_port": 90}
        self.addCleanup(self.api, "PUT", "egress/rules", {"rules": []})
        self.addCleanup(self.cli, "egress", "release", "--all", "--project", self.project)
        self.api("POST", "/v1/egress/assign", {"project": self.project, "addresses": addresses})
        self.api("PUT", "egress/rules", {"rules": [rule], "default_action": "deny"})
        page.reload()
        expect(self.rows("Egress addresses", "No runner")).to_have_count(2)
        expect(page.get_by_text("No address is ready")).to_be_visible()
        expect(self.rows("Destination rules")).to_contain_text(["80–90Allow", "Deny"])
        self.press("Copy allowlist")
        self.assertEqual(page.evaluate("navigator.clipboard.readText()").split("\n"), addresses)
        self.check_page()

    def test_audit_log(self) -> None:
        token = self.token()
        names = [*(f"q-{n}" for n in range(50)), HOSTILE]
        puts = [{"put_queue": {"queue": name, "settings": {}}} for name in names]
        self.api("POST", "transactions", {"commands": puts}, token=token)
        page = self.open("project/audit")
        expect(self.rows("Audit log")).to_have_count(50)
        expect(self.rows("Audit log").first).to_contain_text("<img src=x onerror=alert(1)>␛[2J")
        expect(self.rows("Audit log").first).to_contain_text("test-owner")
        self.check_phone()
        self.press("Next")
        expect(self.rows("Audit log").first).to_contain_text("q-0")
        page.reload()
        expect(self.rows("Audit log").first).to_contain_text("q-0")
        self.check_page()


class Usage(ActionTest):
    def export(self) -> list[list[str]]:
        with self.page.expect_download() as download:
            self.press("Export CSV")
        with open(download.value.path(), newline="", encoding="utf-8-sig") as file:
            return list(csv.reader(file))

    def test_totals_filters_and_export(self) -> None:
        (self.nodes.directory / "exit.sh").write_text('exit "$(cat "$PAYLOAD_FILE")"')
        for code in ("plain", FORMULA):
            self.cli("code", "upload", code, "exit.sh")
        runs = [("plain", "0"), ("plain", "0"), ("plain", "1"), (FORMULA, "0")]
        self.api("POST", "tasks", {"tasks": [{"code": c, "payload": p} for c, p in runs]})

        def ended() -> list[dict[str, Any]]:
            days = self.api("GET", "usage")["days"]
            return days if sum(day["complete"] + day["error"] for day in days) == 4 else []

        days = self.until(ended, "the tasks end")
        page = self.open("project/usage?by=code", role="reader")
        expect(self.stat("Tasks")).to_have_text("4")
        expect(self.stat("Failed")).to_have_text("1")
        cells = self.rows("Usage", "plain").get_by_role("cell")
        self.assertEqual(cells.all_inner_texts()[:4], ["2", "1", "0", "0"])
        self.check_page()

        # With one row to a page, the export has to follow the cursor.
        page.route(
            "**/api/**/usage?*",
            lambda route: route.continue_(url=route.request.url.replace("_page=1000", "_page=1")),
        )
        header, *exported = self.export()
        expected = [[str(day[column]) for column in header] for day in days]
        self.assertEqual(exported, [[c.replace("=", "'=", 1) for c in row] for row in expected])

        page.get_by_label("Function", exact=True).fill("plain")
        page.keyboard.press("Enter")
        expect(self.stat("Tasks")).to_have_text("3")
        self.assertEqual({row[1] for row in self.export()[1:]}, {"plain"})
        earlier = datetime.date.fromisoformat(days[0]["day"]) - datetime.timedelta(days=1)
        page.get_by_label("To (UTC)").fill(str(earlier))
        self.press("Apply")
        expect(page.get_by_text("No task ended in these days")).to_be_visible()
        self.assertIn(f"to={earlier}", page.url)
        self.press("7 days")
        expect(self.stat("Tasks")).to_have_text("3")
        page.goto(self.url("project/usage?to=yesterday"))
        expect(page.get_by_text("YYYY-MM-DD")).to_be_visible()
