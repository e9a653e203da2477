"""Signing in through `oidc-provider-mock` in the browser, behind nginx with a path prefix."""

from playwright.sync_api import Page

from console_support import ConsoleTest, expect
from testkit import binary, nginx, temporary_directory
from testkit.cluster import ConfiguredCluster
from testkit.oidc import Provider, certificate


class SingleSignOn(ConsoleTest):
    @classmethod
    def setUpClass(cls) -> None:
        directory = cls.enterClassContext(temporary_directory())
        # With another scheme the provider is another site, as it is in production.
        cls.provider = cls.enterClassContext(Provider().serving(tls=certificate(directory)))
        cluster = ConfiguredCluster(binary(), directory, 1, oidc_ca_file=str(directory / "ca.pem"))
        node = {"10.0.0.1:8080": cluster.nodes[0].http}
        proxy = cls.enterClassContext(nginx.from_manual("operate/console.md", directory, node))
        cls.base = f"http://{proxy}/mq"
        cls.other_origins = (f"{cls.provider.url}/", f"{cls.base}/")
        cluster.nodes[0].config.update(cls.provider.settings(directory, cls.base))
        cls.nodes, cls.project = cls.enterClassContext(cluster), "p"
        for project, name in {"p": "shop", "q": "billing", "r": "payroll"}.items():
            cls.api("POST", "/v1/projects", {"id": project, "name": name})

    def url(self, path: str = "", node: int | None = None) -> str:
        return super().url(path, node).replace(self.nodes.url(), self.base)

    def sign_in(self, button: str, path: str = "/ui/") -> Page:
        page = self.new_page(ignore_https_errors=True)
        page.goto(self.url(path))
        page.get_by_role("button", name="Continue with single sign-on").click()
        page.get_by_role("button", name=button, exact=True).click()
        return page

    def test_a_person_returns_to_the_view_and_has_a_role_per_project(self) -> None:
        page = self.sign_in("ann", "queues?prefix=a")
        account, create = page.locator(".account"), page.get_by_role("button", name="Create queue")
        expect(account).to_contain_text("Ann <b>Lee</b>")
        expect(account).to_contain_text("member role")
        expect(page).to_have_url(self.url("queues?prefix=a"))
        expect(create.first).to_be_visible()
        page.get_by_role("button", name="Switch").click()
        expect(self.dialog().get_by_role("link")).to_have_text(["billing q", "shop p"])
        expect(self.dialog().get_by_role("button", name="Create project")).to_have_count(0)
        self.dialog().get_by_role("link", name="billing").click()
        expect(account).to_contain_text("reader role")
        expect(create).to_have_count(0)
        page.goto(self.url("/ui/p/r"))
        expect(page.get_by_text("You have no role in this project")).to_be_visible()
        page.goto(self.url("/ui/callback?code=stray&state=stray"))
        expect(page.get_by_role("heading", name="Overview")).to_be_visible()

        copied = page.context.cookies()
        page.get_by_role("button", name="Sign out").click()
        expect(page.get_by_role("heading", name="Sign in")).to_be_visible()
        page.context.add_cookies(copied)
        page.reload()
        expect(page.get_by_role("heading", name="Sign in")).to_be_visible()

    def test_refusals_are_explained(self) -> None:
        page = self.sign_in("uma")
        expect(page.get_by_role("alert")).to_contain_text("Uma has no access")
        self.check_page()
        page.goto(f"{self.nodes.url()}/ui/")
        page.get_by_role("link", name="Go to the single sign-on address").click()
        page.get_by_role("button", name="Continue with single sign-on").click()
        page.get_by_role("button", name="Deny").click()
        expect(page.get_by_role("alert")).to_contain_text("did not sign you in (access_denied)")

    def test_an_operator_ends_sign_ins(self) -> None:
        page = self.sign_in("olga", "/ui/cluster/sign-ins")
        row = page.get_by_role("row", name="Olga")
        expect(row).to_be_visible()
        self.check_page()
        row.get_by_role("button", name="End sign-ins").click()
        self.dialog().get_by_role("button", name="End all sign-ins").click()
        expect(page.get_by_role("alert")).to_contain_text("Your session has ended")
