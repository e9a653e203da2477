"""The Functions page: upload, run, statistics, pause, rollback, webhook and routes."""

import io
import json
import re
import urllib.request
import zipfile

from console_support import expect, segment
from testkit import temporary_directory
from work_support import BINARY, BINARY_BASE64, HOSTILE, WorkTest, file


def zip_of(name: str, content: str) -> bytes:
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as writer:
        writer.writestr(name, content)
    return archive.getvalue()


class Code(WorkTest):
    def test_upload_a_script_and_run_it(self) -> None:
        self.put_code("taken", "true")
        page = self.open("code", role="member")
        self.button("Upload code").click()
        self.field("Name").fill("taken")
        self.confirm("Upload")
        self.expect_error("has this name already")
        self.field("Name").fill("greet")
        self.confirm("Upload")
        self.expect_error("Nothing to run")
        self.dialog().get_by_text("Retries, limits and environment").click()
        self.field("Environment").fill("GREETING")
        self.confirm("Upload")
        self.expect_error("Line 1 of Environment")
        self.check_page()
        self.field("Environment").fill("GREETING=a=b")
        script = b'echo "$GREETING $(cat)"; grep -q world "$PAYLOAD_FILE"'
        self.field("Script or zip").set_input_files(file("grüß.sh", script))
        self.confirm("Upload")
        page.wait_for_url(re.compile("/code/greet$"))
        self.assertEqual(self.api("GET", "codes/greet")["file_name"], "grüß.sh")

        self.button("Run").click()
        self.field("Payload").fill("world")
        self.field("Priority").select_option("high")
        self.confirm("Run task")
        task = self.ended(self.opened("tasks"))
        self.assertEqual((task["state"], task["priority"]), ("complete", "high"))
        expect(page.get_by_role("log")).to_have_text("a=b world")

        page.get_by_role("link", name="Functions", exact=True).click()
        row = self.rows("Functions").filter(has_text="greet")
        expect(row).to_contain_text("100%")
        row.get_by_role("button").click()
        upload = self.field("Or use a file's bytes")
        upload.set_input_files(file("large", bytes(1_100_000)))
        self.confirm("Run task")
        self.expect_error("up to 1 MiB")
        upload.set_input_files(file("bytes", BINARY))
        self.confirm("Run task")
        task = self.ended(self.opened("tasks"))
        self.assertEqual((task["state"], task["payload_base64"]), ("error", BINARY_BASE64))

        page.goto(self.url("code/greet"))
        expect(page.locator(".stat").first).to_have_text("Success rate50%Of 2 tasks in 7 days")
        expect(page.get_by_role("region", name="Durations")).not_to_contain_text("–")
        expect(self.rows("Recent tasks")).to_have_count(2)
        self.check_page()
        self.button("30 days").click()
        expect(page.get_by_text("of 2 tasks in 30 days")).to_be_visible()

    def test_upload_only_an_image(self) -> None:
        self.open("code")
        self.button("Upload code").click()
        self.field("Name").fill("image")
        self.field("Image").fill("localhost/worker:1")
        self.confirm("Upload")
        self.page.wait_for_url(re.compile("/code/image$"))
        found = self.api("GET", "codes/image")
        self.assertEqual((found["image"], found.get("package_bytes")), ("localhost/worker:1", None))

    def test_a_revision_keeps_settings_and_rolls_back(self) -> None:
        self.cli("secret", "set", "KEY", stdin="value")
        kept = {
            "config": "a\r\nb\r\n",
            "retries": 2,
            "retry_delay_ms": 1500,
            "priority": "high",
            "secrets": ["KEY"],
            "allow": ["post:out"],
            "on_failure": {"queue": "failed"},
        }
        env = {"PEM": "x\ny", "OLD": "1", "LEVEL": "info"}
        self.put_code("app", "echo one", env=env, concurrency_max=3, **kept)
        page = self.open("code/app/settings", role="member")
        expect(page.get_by_role("region", name="Environment")).to_contain_text("x␊y")
        self.check_page()

        self.button("New revision").click()
        self.field("Script or zip").set_input_files(file("app.zip", b"not a zip"))
        self.confirm("Create revision")
        self.expect_error("zip")
        archive = zip_of("run.sh", "echo two")
        self.field("Script or zip").set_input_files(file("app.zip", archive))
        self.field("Command").fill("sh run.sh")
        self.dialog().get_by_text("Retries, limits and environment").click()
        self.field("Environment").fill("LEVEL=debug")
        self.field("Concurrency").fill("")
        self.confirm("Create revision")
        expect(self.dialog()).to_contain_text("no longer has: concurrency_max, env.OLD")
        self.confirm("Close")
        found = self.api("GET", "codes/app")
        self.assertEqual({name: found.get(name) for name in kept}, kept)
        self.assertEqual(found["env"], {"PEM": "x\ny", "LEVEL": "debug"})
        self.assertEqual((found["revision"], found["command"]), (2, "sh run.sh"))

        self.link("Revisions").click()
        expect(self.rows("Revisions").first.locator("td > code[title]")).to_have_count(1)
        self.assertEqual(self.download("Download revision 2"), archive)
        self.check_page()
        self.button("Roll back").click()
        expect(self.dialog()).to_contain_text("files, command, environment, concurrency")
        self.check_page()
        self.confirm("Roll back to revision 1")
        expect(self.rows("Revisions")).to_have_count(3)
        found = self.api("GET", "codes/app")
        self.assertEqual((found["revision"], found["command"], found["env"]), (3, "echo one", env))

    def test_pause_webhook_and_routes_of_a_hostile_name(self) -> None:
        self.put_code(HOSTILE, f"true # {HOSTILE}")
        code = f"codes/{segment(HOSTILE)}"
        route = {"method": "POST", "path": "/hooks/{x}", "event_format": "http_api"}
        self.api("PUT", "routes", {**route, "code": HOSTILE})
        self.api("PUT", "routes", {"method": "POST", "path": "/other", "queue": "other"})
        self.submit(HOSTILE, 2, delay_ms=3_600_000)
        page = self.open("code")
        name = page.get_by_role("link", name="<img src=x")
        expect(name).to_be_visible()
        self.check_page()
        name.click()

        self.button("Pause").click()
        expect(self.dialog()).to_contain_text("2 waiting tasks")
        self.confirm("Pause")
        expect(self.button("Resume")).to_be_visible()
        self.assertTrue(self.api("GET", code)["paused"])
        self.button("Resume").click()
        expect(self.button("Pause")).to_be_visible()
        self.assertFalse(self.api("GET", code)["paused"])

        self.link("Webhook and routes").click()
        expect(self.rows("Routes")).to_contain_text([f"/r/{self.project}/hooks/{{x}}"])
        expect(self.rows("Routes")).to_contain_text(["http_api"])
        expect(self.rows("Routes")).to_have_count(1)
        self.check_page()
        self.button("Create webhook URL").click()
        self.field("Pool").fill("gpu")
        self.confirm("Create URL")
        url = self.dialog().locator(".code-url code").inner_text()
        self.check_page()
        self.assertNotIn(self.token(), page.content())
        (token,) = (one for one in self.api("GET", "tokens")["tokens"] if "allow" in one)
        exactly = HOSTILE.replace("\\", "\\\\").replace("*", "\\*")
        self.assertCountEqual(token["allow"], [f"invoke:{exactly}", "invoke:pool:gpu"])
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(url, b"ping", timeout=30) as response:
            task = self.api("GET", f"tasks/{json.load(response)['id']}")
        self.assertEqual((task["code"], task["payload"], task["pool"]), (HOSTILE, "ping", "gpu"))

        self.open(f"code/{segment(HOSTILE)}/triggers", role="reader")
        expect(self.page.get_by_text("needs the owner role")).to_be_visible()
        expect(self.page.get_by_role("main").get_by_role("button")).to_have_count(0)

    def test_waiting_tasks_move_after_an_upload_and_with_a_rollback(self) -> None:
        self.put_code("pinned", "echo one", revision_policy="pinned")
        task, _ = self.submit("pinned", 2, delay_ms=3_600_000)
        page = self.open("code/pinned/revisions", role="member")
        self.button("New revision").click()
        self.field("Command").fill("echo two")
        self.confirm("Create revision")
        notice = page.get_by_text("2 tasks wait on older revisions")
        expect(notice).to_be_visible()
        self.check_page()
        self.button("Move to newest").click()
        self.confirm("Move 2 tasks")
        expect(notice).to_have_count(0)
        self.button("Roll back").click()
        self.field("Move 2 waiting tasks to the new revision").check()
        self.confirm("Roll back to revision 1")
        expect(self.rows("Revisions")).to_have_count(3)
        self.assertEqual(self.api("GET", f"tasks/{task}")["revision"], 3)


class Figures(WorkTest):
    def test_only_final_failures_are_red_and_the_list_sorts_by_its_figures(self) -> None:
        marks = self.enterContext(temporary_directory())
        self.put_code("flaky", f'! mkdir "{marks}/$(cat)"', retries=1, retry_delay_ms=1)
        for payload in "abc":
            retry = self.ended(self.submit("flaky", payload=payload)[0])["again"]
            self.assertEqual(self.ended(retry)["state"], "complete")
        page = self.open(role="reader")
        red = page.get_by_role("main").locator(".tone-bad, .text-bad")
        for view, text in (("", "Needed retries"), ("code/flaky", "100%"), ("code", "100%")):
            page.goto(self.url(view))
            expect(page.get_by_text(text)).to_be_visible()
            self.check_page()
            expect(red).to_have_count(0)

        self.put_code("broken", "exit 1")
        self.put_code("absent", "true")
        self.ended(self.submit("broken")[0])
        self.button("Last hour").click()
        names = self.rows("Functions").locator("th a")
        self.link("Rate").click()
        expect(names).to_have_text(["flaky", "broken", "absent"])
        for column in ("Wait", "Run time"):
            self.link("Failures").click()
            expect(names).to_have_text(["broken", "absent", "flaky"])
            self.link(column).click()
            expect(names.last).to_have_text("absent")
        expect(red).to_have_text(["1"])

    def test_run_time_leaves_out_the_cold_start(self) -> None:
        task = {"id": "1", "code": "cold", "state": "complete", "message": "", "run_ms": 40}
        task |= {"created_at_ms": 1000, "started_at_ms": 1000, "ended_at_ms": 4000}
        page = self.open()
        page.route("**/api/**/tasks?*", lambda route: route.fulfill(json={"tasks": [task]}))
        page.get_by_role("link", name="Tasks", exact=True).click()
        expect(page.locator('td[data-label="Run time"]')).to_have_text("40ms")
