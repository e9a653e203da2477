"""Signing in and out, permissions, navigation, themes and the keyboard."""

import os
import re

import pytest

from console_support import ConsoleTest, expect

FIRST_LOAD_BYTES_MAX = 150_000


class SignIn(ConsoleTest):
    def sign_in(self, token: str) -> None:
        self.page.get_by_label("Token", exact=True).fill(token)
        self.page.keyboard.press("Enter")

    @pytest.mark.quick
    def test_the_form_continues_at_the_requested_url_and_signing_out_ends_the_session(self) -> None:
        page = self.new_page()
        page.goto(self.url("?range=day"))
        self.sign_in("not-a-token")
        expect(page.get_by_role("alert")).to_contain_text("This token is not valid")
        self.check_page()

        self.sign_in(self.token("reader"))
        expect(page.get_by_role("button", name="Last day", pressed=True)).to_be_visible()
        (cookie,) = page.context.cookies()
        self.assertEqual((cookie["httpOnly"], cookie["sameSite"]), (True, "Strict"))
        readable = page.evaluate("JSON.stringify([document.cookie, localStorage, sessionStorage])")
        self.assertNotIn(self.token("reader"), readable + cookie["value"])

        page.get_by_role("button", name="Sign out").click()
        expect(page.get_by_role("heading", name="Sign in")).to_be_visible()
        self.assertEqual(page.context.cookies(), [])

    def test_the_link_of_dev_signs_in_and_leaves_no_token_in_the_url(self) -> None:
        page = self.new_page()
        page.goto(self.nodes.info["console"])
        expect(page.get_by_role("heading", name="Overview")).to_be_visible()
        expect(page).to_have_url(re.compile(f"/ui/p/{self.nodes.info['project_id']}$"))
        expect(page).to_have_title("Overview · Bessemer")

        page.goto(self.url(f"/ui/#token={self.token('reader')}"))
        expect(self.dialog()).to_contain_text("You are already signed in")
        expect(page.locator(".account")).to_contain_text("admin token")
        self.dialog().get_by_role("button", name="Replace my session").click()
        expect(page).to_have_url(self.url())
        expect(page.locator(".account")).to_contain_text("reader role")

    def test_revoking_the_token_ends_its_sign_in(self) -> None:
        created = self.api("POST", "tokens", {"role": "member"})
        page = self.open("?range=day", token=created["token"])
        expect(page.get_by_role("heading", name="Overview")).to_be_visible()
        self.api("DELETE", f"tokens/{created['id']}")
        expect(page.get_by_role("alert")).to_contain_text("Your session has ended")
        self.sign_in(self.token())
        expect(page.get_by_role("button", name="Last day", pressed=True)).to_be_visible()

    def test_the_first_load_is_small(self) -> None:
        if os.environ.get("BESSEMER_CONSOLE_ASSETS"):
            self.skipTest("assets from the checkout are not compressed")
        self.api("POST", "queues/orders/messages", {"messages": [{"body": "a"}]})
        page = self.new_page()
        page.goto(self.url("/ui/"))
        self.sign_in(self.token())
        expect(page.get_by_role("group", name="Throughput")).to_be_visible()
        sizes = dict(
            page.evaluate("performance.getEntries().map((e) => [e.name, e.transferSize ?? 0])")
        )
        self.assertGreater(sizes[self.url("/ui/assets/vendor/react.js")], 0)
        print(f"first load: {sum(sizes.values())} bytes")
        self.assertLess(sum(sizes.values()), FIRST_LOAD_BYTES_MAX)


class Permissions(ConsoleTest):
    @pytest.mark.slow
    def test_a_project_token_sees_neither_the_cluster_nor_other_projects(self) -> None:
        page = self.open("/ui/cluster", role="owner")
        expect(page.get_by_text("This needs an operator token")).to_be_visible()
        expect(page.get_by_text("You are signed in with the owner role")).to_be_visible()
        links = page.get_by_role("navigation", name="Main").get_by_role("link")
        pages = "Overview Queues Tasks Workers Applications Functions Schedules Project"
        expect(links).to_have_text(pages.split())
        expect(page.get_by_role("button", name="Switch")).to_have_count(0)

        page.goto(self.url(f"/ui/p/{self.nodes.info['project_id']}"))
        expect(page.get_by_text("Your token belongs to a different project")).to_be_visible()
        page.goto(self.url("no-such-page"))
        expect(page.get_by_role("heading", name="Page not found")).to_be_visible()

    def test_a_scoped_token_is_offered_what_its_patterns_match(self) -> None:
        self.api("PUT", "queues/orders-eu", {})
        self.api("PUT", "queues/payroll", {})
        allow = ["read:orders-*", "read:payroll", "post:o*-eu"]
        page = self.open(token=self.api("POST", "tokens", {"allow": allow})["token"])
        expect(page.get_by_text("Charts need the permission read:*")).to_be_visible()
        for queue, offered in (("orders-eu", 1), ("payroll", 0)):
            page.get_by_role("navigation", name="Main").get_by_text("Queues").click()
            page.get_by_role("link", name=queue).click()
            expect(page.get_by_role("heading", name=queue)).to_be_visible()
            expect(page.locator(".stats")).to_be_visible()
            post = page.locator(".page-header").get_by_role("button", name="Post")
            expect(post).to_have_count(offered)

    def test_an_operator_creates_and_switches_projects(self) -> None:
        operator = self.api("POST", "/v1/cluster/tokens", {"name": "on-call"})["token"]
        page = self.new_page()
        # The shared cluster always has projects, so the first run is shown by hiding them.
        page.route(
            "**/v1/projects?per_page=1&*", lambda route: route.fulfill(json={"projects": []})
        )
        page.goto(self.url(f"/ui/#token={operator}"))
        expect(page.get_by_text("This cluster has no projects")).to_be_visible()
        page.get_by_role("button", name="Create project").click()
        self.dialog().get_by_label("Name").fill("<b>Shop</b>")
        self.dialog().get_by_role("button", name="Create project").click()
        switch = page.get_by_role("button", name="Switch")
        expect(switch).to_contain_text("<b>Shop</b>")

        switch.click()
        self.dialog().get_by_label("Name or id").fill("permiss")
        expect(self.dialog().get_by_role("link")).to_have_count(1)
        self.check_page()
        self.dialog().get_by_role("link").click()
        expect(page).to_have_url(self.url())
        page.goto(self.url("/ui/"))
        expect(page).to_have_url(self.url())


class Navigation(ConsoleTest):
    def test_the_keyboard_reaches_the_content_and_returns_from_a_dialog(self) -> None:
        page = self.open(role="admin")
        expect(page.get_by_role("heading", name="Overview")).to_be_visible()
        page.keyboard.press("Tab")
        expect(page.get_by_role("link", name="Skip to content")).to_be_in_viewport()
        page.keyboard.press("Enter")
        expect(page.get_by_role("main")).to_be_focused()

        switch = page.get_by_role("button", name="Switch")
        switch.press("Enter")
        expect(self.dialog().get_by_label("Name or id")).to_be_focused()
        page.keyboard.press("Escape")
        expect(page.get_by_role("dialog")).to_have_count(0)
        expect(switch).to_be_focused()

        for key in ("Tab", "Tab", "Enter"):
            page.keyboard.press(key)
        expect(page).to_have_title("Queues · Bessemer")
        expect(page.get_by_role("main")).to_be_focused()
        page.go_back()
        expect(page).to_have_title("Overview · Bessemer")

    def test_the_theme_follows_the_system_until_one_is_chosen(self) -> None:
        page = self.open(color_scheme="dark")
        body, dark, light = page.locator("body"), "rgb(14, 17, 22)", "rgb(246, 247, 249)"
        expect(body).to_have_css("background-color", dark)
        page.get_by_role("button", name="Light theme").click()
        page.reload()
        expect(page.get_by_role("button", name="Light theme", pressed=True)).to_be_visible()
        expect(body).to_have_css("background-color", light)
        page.get_by_role("button", name="System theme").click()
        expect(body).to_have_css("background-color", dark)

    def test_a_phone_has_a_menu(self) -> None:
        page = self.open(viewport={"width": 360, "height": 740})
        menu = page.get_by_role("navigation", name="Main")
        expect(menu).to_be_hidden()
        page.get_by_role("button", name="Menu").click()
        self.check_page()
        menu.get_by_role("link", name="Tasks").click()
        expect(page.get_by_role("heading", name="Tasks", exact=True)).to_be_visible()
        expect(menu).to_be_hidden()
