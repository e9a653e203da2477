"""Short forms of what a user does with buttons, dialogs, tabs and tables."""

from playwright.sync_api import Locator

from console_support import ConsoleTest, expect


class ActionTest(ConsoleTest):
    def press(self, name: str) -> None:
        self.page.get_by_role("button", name=name, exact=True).click()

    def submit(self, button: str, **fields: str) -> None:
        """Fills the dialog's fields, by label with `_` for a space, and presses a button."""
        for label, value in fields.items():
            self.dialog().get_by_label(label.replace("_", " "), exact=True).fill(value)
        self.dialog().get_by_role("button", name=button, exact=True).click()

    def refused(self, message: str) -> None:
        expect(self.dialog().get_by_role("alert")).to_contain_text(message)

    def closed(self) -> None:
        expect(self.page.get_by_role("dialog")).to_have_count(0)

    def tab(self, name: str) -> None:
        self.page.locator(".tabs").get_by_role("link", name=name).click()

    def rows(self, table: str, text: str | None = None) -> Locator:
        return self.page.locator(f'table[aria-label="{table}"] tbody tr', has_text=text)

    def stat(self, label: str) -> Locator:
        return self.page.locator(f'.stat:has(.stat-label:text-is("{label}")) .stat-value')
