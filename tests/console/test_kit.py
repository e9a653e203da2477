"""The modules that every page uses, run in the browser with awkward input."""

import csv
import io
import subprocess
from typing import Any

from console_support import ConsoleTest, expect

TEXTS = ["", "plain", "it's", "a b", "$(id) `id` \\ ! *", "~", "a=b", "\x1b[2J\n'é\u202e", "😀"]


class Kit(ConsoleTest):
    def setUp(self) -> None:
        self.open("no-such-page")

    def run_script(self, body: str, argument: Any = None) -> Any:
        """Runs a function body that has `kit` and `argument`."""
        script = f"const kit = await import('/ui/assets/kit.js'); {body}"
        return self.page.evaluate(f"async (argument) => {{ {script} }}", argument)

    def each(self, function: str, values: list[Any]) -> list[Any]:
        return self.run_script(f"return argument.map((value) => ({function})(value))", values)

    def check(self, function: str, cases: dict[Any, Any]) -> None:
        self.assertEqual(dict(zip(cases, self.each(function, list(cases)), strict=True)), cases)

    def test_text_functions(self) -> None:
        line = self.run_script("return kit.shellQuote(argument)", ["printf", "%s\\0", *TEXTS])
        printed = subprocess.run(["bash", "-c", line], capture_output=True, text=True, check=True)
        self.assertEqual(printed.stdout.split("\0")[:-1], TEXTS)

        commands = [
            "bessemer cluster status",
            ["bessemer", "queue", "post", "a b", {"json": True}],
            ["bessemer", "queue", "create", "--file=x", {"error-queue": "-e"}],
        ]
        lines = [
            "bessemer cluster status",
            "bessemer queue post 'a b' --json --project p",
            "bessemer queue create --error-queue=-e --project p -- --file=x",
        ]
        self.assertEqual(self.each("(command) => kit.commandLine(command, 'p')", commands), lines)

        cells = ["=1+1", " @SUM(A1)", "-2", "\t+1", 'a;=1,"b"', "a-b", -2]
        (row,) = csv.reader(io.StringIO(self.run_script("return kit.toCsv([argument])", cells)))
        self.assertEqual(row, ["'=1+1", "' @SUM(A1)", "'-2", "'\t'+1", 'a;\'=1,"b"', "a-b", "-2"])

        self.check("kit.visible", {"a\x00\x1b\x7f\u202e\n😀": "a␀␛␡⟨U+202E⟩\n😀"})
        big = '{\n  "id": 12345678901234567890,\n  "a, b": []\n}'
        self.check("kit.prettyJson", {'{"id":12345678901234567890,"a, b":[ ]}': big, "{x": None})
        self.check("(name) => kit.path`/q/${name}`", {"..": "/q/@..", "@/%": "/q/%40%2F%25"})

        self.check("kit.formatDuration", {0: "0s", 999.9: "1s", 59_999: "1m", 93_600_000: "1d 2h"})
        self.check("kit.formatPercent", {0: "0%", 0.00001: "<0.1%", 0.99999: "99.9%", 1: "100%"})
        durations = {"90": 90_000, "1h 30m": 5_400_000, "1.5s": 1500, "5ms": 5, "-1": 0, "1x": 0}
        self.check("(text) => kit.parseDuration(text) || 0", durations)
        sizes = {"512 MiB": 2**29, "2g": 2**31, "5 MB": 5_000_000, "7": 7, "MiB": 0}
        self.check("(text) => kit.parseBytes(text) || 0", sizes)

    def test_a_form_reports_bad_input_and_repeats_no_write(self) -> None:
        self.run_script(
            """kit.openDialog((onClose) => kit.h(kit.FormDialog, {
                title: "Post", onClose,
                onSubmit: ({ delay }, key) => kit.api.post(
                    argument, { messages: [{ body: "a", delay_ms: delay }] }, { key }),
            }, kit.h(kit.Field, { name: "delay", label: "Delay", type: "duration" })))""",
            f"/v1/projects/{self.project}/queues/once/messages",
        )
        delay, error = self.dialog().get_by_label("Delay"), self.dialog().get_by_role("alert")
        for text, message in (("soon", "Delay must be a duration"), ("30d", "delay")):
            delay.fill(text)
            delay.press("Enter")
            expect(error).to_contain_text(message)

        # The first attempt is applied but its response is lost, and the retries find no leader.
        attempts: list[Any] = []
        self.page.route("**/once/messages", lambda route: attempts.append(route), times=3)
        delay.fill("1m")
        delay.press("Enter")
        self.until(lambda: attempts)
        self.page.keyboard.press("Escape")
        expect(self.dialog().get_by_role("button", name="Cancel")).to_be_disabled()
        self.assertEqual(attempts[0].fetch().status, 201)
        attempts[0].abort()
        for index in (1, 2):
            self.until(lambda index=index: len(attempts) > index)
            attempts[index].fulfill(status=503, json={"code": "NoLeader", "detail": "not applied"})
        expect(error).to_contain_text("it may have been applied")
        delay.press("Enter")
        expect(self.page.get_by_role("dialog")).to_have_count(0)
        self.assertEqual(self.api("GET", "queues/once")["size"], 1)

    def test_a_huge_body_is_truncated_and_stays_text(self) -> None:
        text = "<img src=x>\x1b" + "x" * (2**20 - 12)
        self.run_script(
            """kit.openDialog((onClose) => kit.h(kit.Dialog, { title: "Bodies", onClose },
                kit.h(kit.Body, { label: "line", text: argument }),
                kit.h(kit.Body, { label: "bytes", base64: "AP9B" })))""",
            text,
        )
        line = self.dialog().get_by_role("group", name="line")
        expect(line).to_contain_text("<img src=x>␛xxx")
        self.assertLess(len(line.text_content()), 5000)
        expect(self.dialog().get_by_role("group", name="bytes")).to_contain_text("00 ff 41")
        self.check_page()
        self.dialog().get_by_role("button", name="Show all").click()
        self.assertEqual(len(line.text_content()), len(text))
        with self.page.expect_download() as download:
            self.dialog().get_by_role("button", name="Download line").click()
        self.assertEqual(download.value.path().read_text(), text)

    def test_polls_do_not_overlap_and_pause_in_a_hidden_tab(self) -> None:
        self.page.clock.install()
        self.run_script(
            """window.pending = [];
            const load = () => new Promise((resolve) => pending.push(resolve));
            const Probe = () => kit.h("output", null, kit.usePoll(load, []).data);
            kit.openDialog(() => kit.h(Probe));
            window.hide = (value) => {
                Object.defineProperty(document, "hidden", { value, configurable: true });
                document.dispatchEvent(new Event("visibilitychange"));
            }"""
        )

        def loads_after(script: str) -> int:
            self.page.evaluate(script)
            self.page.clock.fast_forward(6000)
            return self.page.evaluate("pending.length")

        self.until(lambda: self.page.evaluate("pending.length"))
        self.assertEqual(loads_after("0"), 1)
        self.assertEqual(loads_after("pending[0]('first')"), 2)
        expect(self.page.locator("output")).to_have_text("first")
        self.assertEqual(loads_after("hide(true), pending[1]('second')"), 2)
        self.assertEqual(loads_after("hide(false)"), 3)
