"""From a task that started a failed group to the retry of that group."""

import json
import pathlib
import shlex
import tempfile

from console_support import expect
from work_support import WorkTest

POST = """
import os, sys, urllib.request
url = "{BESSEMER_URL}/v1/projects/{BESSEMER_PROJECT}/task-groups".format_map(os.environ)
headers = {"Authorization": "Bearer " + os.environ["BESSEMER_TOKEN"]}
headers["Content-Type"] = "application/json"
urllib.request.urlopen(urllib.request.Request(url, sys.stdin.buffer.read(), headers))
"""
PASSES_ON = """
class TaskFailed(Exception):
    bessemer_cause, bessemer_retry = "child_failed", False

def handler(event, context):
    raise TaskFailed("resize failed")
"""
DIGEST = "0123456789abcdef" * 2
TITLE = "2 × resize, then publish"


class GroupRetry(WorkTest):
    def test_a_parent_shows_its_failed_group_until_that_is_retried(self) -> None:
        self.put_code("resize", "if grep -q bad; then echo corrupt; exit 1; fi")
        self.put_code("publish", "true")
        self.cli(
            "code",
            "upload",
            "album",
            "--command",
            f"python3 -c {shlex.quote(POST)}",
            "--allow=invoke:*",
        )
        tasks = [
            {"code": "resize", "name": f"{DIGEST}-{at}", "payload": json.dumps({"args": [it, 640]})}
            for at, it in enumerate(("beach.png", "<b>bad.png"))
        ]
        group = {"name": DIGEST, "tasks": tasks, "then": {"code": "publish"}, "seal": True}
        (parent,) = self.submit("album", payload=json.dumps(group))
        self.assertEqual(self.ended(parent)["state"], "complete")
        self.until(lambda: "callback" in self.api("GET", f"task-groups/{DIGEST}"))
        self.ended(self.api("GET", f"task-groups/{DIGEST}")["callback"]["task"])

        page = self.open(f"tasks/{parent}", role="member")
        expect(page.get_by_text("Started work failed")).to_be_visible()
        expect(self.link('Task resize("beach.png", 640)')).to_be_visible()
        expect(page.get_by_role("region", name="Lineage")).to_contain_text("Ended with failures")
        self.check_page()
        self.link(f"Group {TITLE}").first.click()
        expect(page.get_by_text("1 of 2 failed", exact=True)).to_be_visible()
        expect(self.rows("Members").last).to_contain_text('resize("<b>bad.png", 640)')
        expect(self.rows("Members").last).not_to_contain_text(DIGEST)
        self.check_page()

        self.put_code("resize", "true")
        self.button("Retry failed members").click()
        self.confirm("Retry 1 member")
        expect(self.link("Complete 2")).to_be_visible()
        self.link(TITLE).click()
        expect(page.get_by_text("This group was retried as")).to_be_visible()
        expect(self.button("Retry failed members")).to_have_count(0)
        self.rows("Members").last.get_by_role("link").first.click()
        hint = f"a member of the group {TITLE}, which was retried as {TITLE} (retry 1)"
        expect(page.get_by_text(hint)).to_be_visible()
        self.link("Open group").click()
        page.get_by_title(parent).click()
        expect(self.link(f"Group {TITLE} (retry 1)")).to_be_visible()
        expect(page.get_by_text("Started work failed")).to_have_count(0)

        page.goto(self.url("tasks"))
        expect(self.rows("Tasks").filter(has_text='resize("')).to_have_count(2)
        page.get_by_label("Hide children").check()
        expect(self.rows("Tasks").filter(has_text='resize("')).to_have_count(0)
        expect(self.rows("Tasks").filter(has_text=parent)).to_have_count(1)

    def test_a_parent_says_that_a_child_failed(self) -> None:
        source = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) / "app.py"
        source.write_text(PASSES_ON)
        self.cli("code", "upload", "parent", str(source), "--handler", "app.handler")
        page = self.open(f"tasks/{self.ended(self.submit('parent')[0])['id']}")
        expect(page.get_by_text("A child failed", exact=True)).to_be_visible()
        expect(page.get_by_text("Declined by the worker")).to_have_count(0)
