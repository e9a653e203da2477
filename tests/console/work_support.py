"""What the tests of the Tasks, Code and Schedules pages share."""

import base64
import pathlib
import re
from typing import Any

from playwright.sync_api import FilePayload, Locator

from console_support import ConsoleTest, expect, segment

HOSTILE = "<img src=x onerror=alert(1)> \u202e\x07 *\\ " + "w" * 120
BINARY = bytes(range(256))
BINARY_BASE64 = base64.b64encode(BINARY).decode()


def file(name: str, content: bytes) -> FilePayload:
    return {"name": name, "mimeType": "application/octet-stream", "buffer": content}


class WorkTest(ConsoleTest):
    def put_code(self, name: str, command: str, **settings: Any) -> None:
        self.api("PUT", f"codes/{segment(name)}", {"command": command, **settings})

    def submit(self, code: str, count: int = 1, **fields: Any) -> list[str]:
        return self.api("POST", "tasks", {"tasks": [{"code": code, **fields}] * count})["ids"]

    def ended(self, task: str) -> dict[str, Any]:
        def read() -> dict[str, Any] | None:
            found = self.api("GET", f"tasks/{task}?wait_ms=2000")
            return found if "ended_at_ms" in found else None

        return self.until(read, f"task {task} ends")

    def button(self, name: str) -> Locator:
        return self.page.get_by_role("main").get_by_role("button", name=name, exact=True)

    def link(self, name: str) -> Locator:
        return self.page.get_by_role("main").get_by_role("link", name=name, exact=True)

    def field(self, label: str) -> Locator:
        return self.dialog().get_by_label(label, exact=True)

    def confirm(self, name: str) -> None:
        self.dialog().get_by_role("button", name=name, exact=True).click()

    def expect_error(self, text: str) -> None:
        expect(self.dialog().get_by_role("alert")).to_contain_text(text)

    def expect_no_dialog(self) -> None:
        expect(self.page.get_by_role("dialog")).to_have_count(0)

    def rows(self, table: str) -> Locator:
        return self.page.get_by_role("table", name=table, exact=True).locator("tbody tr")

    def opened(self, page: str, other_than: str = "") -> str:
        """Waits for the page of a task or schedule, and returns its id."""
        self.page.wait_for_url(re.compile(rf"/{page}/(?!{other_than}$)\w+$"))
        self.expect_no_dialog()
        return self.page.url.rsplit("/", 1)[1]

    def download(self, button: str) -> bytes:
        with self.page.expect_download() as started:
            self.button(button).click()
        return pathlib.Path(started.value.path()).read_bytes()
