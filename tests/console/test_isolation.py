"""A worker's page on the console's origin, and a page on another port, cannot use the session."""

import pytest

import rig
from console_support import ConsoleTest

# Responds with its query parameter `kind` as the content type.
WORKER = """
kind=${QUERY_STRING#kind=}
echo "{\\"content_type\\": \\"$kind\\"}" > "$RESPONSE_FILE"
script="document.documentElement.setAttribute('ran', 'yes')"
page="<svg xmlns='http://www.w3.org/2000/svg'><script>$script</script></svg>"
if [ "$kind" = text/javascript ]; then echo "$script"; else echo "$page"; fi > "$RESULT_FILE"
"""
STATE = """[
  origin, document.querySelectorAll("script").length, document.documentElement.hasAttribute("ran")
]"""
# What a script could do if it did run in the page.
REACH = """() => [
  () => document.cookie = "a=b; Path=/ui",
  () => navigator.serviceWorker.controller,
  () => localStorage.length,
].map((attempt) => { try { attempt(); return "allowed"; } catch (error) { return error.name; } })"""
REGISTER = """(url) => navigator.serviceWorker.register(url).then(() => "allowed", (e) => e.name)"""
SEND = """([url, options]) => fetch(url, {method: "POST", credentials: "include", ...options})
  .then((response) => response.type, (error) => error.name)"""


@pytest.mark.slow
class Isolation(ConsoleTest):
    def setUp(self) -> None:
        # Not `new_page`, which fails a test for the violations that these provoke.
        self.context = rig.new_context()
        self.addCleanup(self.context.close)
        self.page = self.context.new_page()
        self.page.goto(f"{self.url(node=1)}#token={self.token()}")
        self.page.locator(".shell").wait_for()

    def test_a_workers_page_runs_no_script_and_has_no_origin(self) -> None:
        self.api("PUT", "codes/page", {"command": WORKER})
        self.cli("route", "add", "GET", "/page", "--code", "page")
        token = self.api("POST", "tokens", {"allow": ["invoke:page"]})["token"]
        url = self.url(f"/r/{self.project}/page?token={token}&kind=", node=1)
        cookies = self.context.cookies()
        (cookie,) = cookies
        self.assertEqual((cookie["httpOnly"], cookie["sameSite"]), (True, "Strict"))
        for kind in "text/html", "image/svg+xml":
            response = self.page.goto(url + kind)
            self.assertEqual(response.headers["content-type"], kind)
            self.assertEqual(self.page.evaluate(STATE), ["null", 1, False])
            self.assertEqual(self.page.evaluate(REACH), ["SecurityError"] * 3)
        # This page has the console's origin and no policy, so only the worker's response decides.
        self.page.goto(self.url("/livez", node=1))
        self.assertEqual(self.page.evaluate(REGISTER, url + "text/javascript"), "SecurityError")
        self.assertEqual(self.context.cookies(), cookies)

    def test_a_page_on_another_port_cannot_send_requests(self) -> None:
        url = self.url(f"/ui/api/v1/projects/{self.project}/queues/forged/messages", node=1)
        simple = {"body": '{"messages": [{"body": "a"}]}'}
        with_header = {**simple, "headers": {"X-Bessemer-Console": "1"}}
        # The same site, so the browser adds the cookie.
        self.page.goto(self.url("/livez", node=2))
        for options in {**simple, "mode": "no-cors"}, with_header:
            self.assertEqual(self.page.evaluate(SEND, [url, options]), "TypeError")
        self.assertEqual(self.api("GET", "queues")["queues"], [])
        self.page.goto(self.url("/livez", node=1))
        self.page.evaluate(SEND, [url, with_header])
        self.assertEqual(self.api("GET", "queues/forged")["size"], 1)
