"""The page of a task with durable steps."""

import pathlib
import shlex
import tempfile

from console_support import expect
from work_support import WorkTest

ORDER = """
import json, os, sys, urllib.request
url = "{BESSEMER_URL}/v1/projects/{BESSEMER_PROJECT}/tasks/{TASK_ID}/".format_map(os.environ)
headers = {"Authorization": "Bearer " + os.environ["BESSEMER_TOKEN"]}
def post(path, **body):
    request = urllib.request.Request(url + path, json.dumps(body).encode(), headers)
    return json.load(urllib.request.urlopen(request))
post("steps", name="<b>charge", value=json.dumps({"receipt": "r" * 300, "last": "the end"}))
sys.exit(post("waits", name="approved", kind="signal")["state"] == "open")
"""
NEEDS_LANGUAGE = """
class Unfit(Exception):
    bessemer_cause, bessemer_retry = "unfit", False

def handler(event, context):
    if "language" not in event:
        raise Unfit("language is missing")
"""


class Steps(WorkTest):
    def test_a_suspended_task_is_signalled_and_retried_fresh(self) -> None:
        self.put_code("order", f"python3 -c {shlex.quote(ORDER)}")
        (task,) = self.submit("order")
        self.until(lambda: "wait" in self.api("GET", f"tasks/{task}"))
        self.submit("order", delay_ms=3_600_000)
        page = self.open("tasks?state=suspended", role="member")
        expect(self.rows("Tasks")).to_have_count(1)
        expect(self.rows("Tasks")).to_contain_text("Waiting for a signal: approved")
        self.link(task).click()
        page.get_by_role("link", name="Attempts").click()
        expect(self.rows("Attempts").last).to_contain_text("Suspended")
        expect(self.rows("Durable steps")).to_contain_text(["<b>charge", "Waiting"])
        self.check_page()
        self.button("Show all").click()
        expect(self.dialog()).to_contain_text("the end")
        page.keyboard.press("Escape")

        self.button("Send signal").click()
        self.field("Value").fill("Ada")
        self.confirm("Send signal")
        self.expect_error("JSON")
        self.field("Value").fill('{"by": "Ada"}')
        self.confirm("Send signal")
        self.expect_no_dialog()
        self.assertEqual(self.ended(task)["state"], "complete")
        expect(self.rows("Durable steps").last).to_contain_text("Ada")

        self.button("Retry").click()
        self.field("Start fresh").check()
        self.confirm("Retry 1 task")
        fresh = self.opened("tasks", task)
        self.until(lambda: "wait" in self.api("GET", f"tasks/{fresh}"))
        self.api("POST", f"tasks/{fresh}/cancel", {})

    def test_an_edited_retry_keeps_the_steps_unless_told_otherwise(self) -> None:
        self.put_code("order", f"python3 -c {shlex.quote(ORDER)}")
        (task,) = self.submit("order", payload="first")
        self.until(lambda: "wait" in self.api("GET", f"tasks/{task}"))
        self.api("POST", f"tasks/{task}/signals", {"name": "approved", "value": "true"})
        self.ended(task)
        self.open(f"tasks/{task}", role="member")
        expect(self.rows("Durable steps")).to_have_count(2)

        self.button("Edit and retry").click()
        expect(self.field("Keep the saved steps")).to_be_checked()
        self.field("Payload").fill("second")
        self.field("Label").fill("other")
        self.confirm("Run task")
        self.expect_error("only the payload, the pool and the delay can change")
        self.field("Label").fill("")
        self.confirm("Run task")
        kept = self.ended(self.opened("tasks", task))
        self.assertEqual(
            [kept[name] for name in ("state", "payload", "original")], ["complete", "second", task]
        )

        self.button("Edit and retry").click()
        self.field("Keep the saved steps").uncheck()
        self.confirm("Run task")
        fresh = self.opened("tasks", kept["id"])
        self.until(lambda: "wait" in self.api("GET", f"tasks/{fresh}"))
        self.api("POST", f"tasks/{fresh}/cancel", {})

    def test_a_job_whose_arguments_do_not_fit_is_edited_in_place(self) -> None:
        source = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) / "app.py"
        source.write_text(NEEDS_LANGUAGE)
        hook = ["--on-cancel", "queue:cancelled"]
        self.cli("code", "upload", "ingest", str(source), "--handler", "app.handler", *hook)
        (task,) = self.submit("ingest", payload="{}", checked_arguments=True, cost=1800)

        def pause_if_unfit() -> bool:
            # An edit is refused while a worker tries the job again.
            self.api("POST", "codes/ingest/pause", {})
            if not (is_unfit := "unfit" in self.api("GET", f"tasks/{task}")):
                self.api("POST", "codes/ingest/resume", {})
            return is_unfit

        self.until(lambda: "unfit" in self.api("GET", f"tasks/{task}") and pause_if_unfit())
        page = self.open("code/ingest/settings", role="member")
        expect(page.get_by_text("On cancel", exact=True)).to_be_visible()
        page.goto(self.url(f"tasks/{task}"))
        expect(page.get_by_text("Arguments do not fit", exact=True)).to_be_visible()
        expect(page.get_by_text("1800", exact=True)).to_be_visible()
        self.button("Edit and retry").click()
        expect(self.dialog()).to_contain_text("language is missing")
        self.check_page()
        self.field("Payload").fill('{"language": "en"}')
        self.confirm("Run task")
        self.expect_no_dialog()
        self.api("POST", "codes/ingest/resume", {})
        self.assertEqual(self.ended(task)["state"], "complete")
