"""The console in Chromium. Each page is loaded anew, until it shows a given text."""

import os
from typing import Any

import rig
from features_lab.clients.base import Client, Run


class Console(Client):
    def __init__(self) -> None:
        self.url, self.page = os.environ["BESSEMER_URL"], rig.new_context().new_page()

    def prepare(self, load: str, name: str, inputs: list[Any]) -> Run:
        """`name` is the token, and each input is a path with its text."""
        self.page.context.clear_cookies()
        self.page.goto(f"{self.url}/ui/#token={name}")
        self.page.locator(".shell h1").wait_for()

        def run() -> list[list[str]]:
            shown = [self.show(*one) for one in inputs]
            self.page.goto("about:blank")  # An open page would poll the nodes during later cases.
            return shown

        return run

    def show(self, path: str, text: str) -> list[str]:
        self.page.goto(self.url + path)
        self.page.locator("main").get_by_text(text).first.wait_for(state="attached")
        self.page.locator(".skeleton").first.wait_for(state="detached")
        return [path, text]


if __name__ == "__main__":
    Console().serve()
