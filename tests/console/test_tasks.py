"""The Tasks page: filters, failure groups, a task's details, and every action."""

import re

from playwright.sync_api import Route

from console_support import expect
from work_support import BINARY, BINARY_BASE64, HOSTILE, WorkTest

TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736"


class Lists(WorkTest):
    def test_filters_and_paging(self) -> None:
        self.put_code(HOSTILE, "true")
        self.put_code("later", "true")
        page = self.open("tasks?code=later")
        expect(page.get_by_text("No tasks match")).to_be_visible()
        (oldest,) = self.submit(HOSTILE, label=HOSTILE, pool="elsewhere")
        self.submit("later", 52, delay_ms=3_600_000, label="batch")
        page.get_by_label("Function", exact=True).select_option("")
        expect(self.rows("Tasks")).to_have_count(50)
        page.get_by_label("Label").fill("batch")
        page.wait_for_url(re.compile("label=batch"))
        self.button("Next").click()
        expect(self.rows("Tasks")).to_have_count(2)
        page.reload()
        expect(self.rows("Tasks")).to_have_count(2)

        self.button("Clear filters").click()
        page.get_by_label("Pool").fill("elsewhere")
        page.wait_for_url(re.compile("pool=elsewhere"))
        page.get_by_label("State").select_option("waiting")
        page.get_by_label("Created").select_option("1h")
        expect(self.rows("Tasks")).to_have_text([re.compile(f"{oldest}.*<img src=x")])
        expect(self.button("Retry all that match")).to_be_disabled()
        self.check_page()

        self.button("Choose a time range").click()
        self.field("From").fill("2020-01-02T00:00")
        self.field("Until").fill("2020-01-01T00:00")
        self.confirm("Apply")
        self.expect_error("must not be after")
        self.check_page()
        self.field("From").fill("")
        self.confirm("Apply")
        expect(page.get_by_text("No tasks match")).to_be_visible()
        self.button("Remove the filter Until").click()
        expect(self.rows("Tasks")).to_have_count(1)

        page.goto(self.url("tasks?since=soon"))
        expect(page.get_by_text("This could not be loaded")).to_be_visible()

    def test_a_job_is_one_row_with_its_tries(self) -> None:
        self.put_code("charge", "echo declined; exit 1", retries=1, retry_delay_ms=1)
        (first,) = self.submit("charge", key="acme")
        self.submit("charge", key="globex", delay_ms=3_600_000)
        last = self.ended(self.ended(first)["again"])["id"]
        page = self.open("tasks")
        page.get_by_label("Key", exact=True).fill("acme")
        expect(self.rows("Tasks")).to_have_text([re.compile(last)])
        page.get_by_text("1 earlier try").click()
        expect(self.link(first)).to_be_visible()
        self.check_page()
        page.get_by_label("Each try").check()
        expect(self.rows("Tasks")).to_have_count(2)

    def test_an_empty_project_shows_the_next_command(self) -> None:
        project = self.api("POST", "/v1/projects", {"name": "nothing yet"})["id"]
        page = self.open(f"/ui/p/{project}/tasks", role="admin")
        expect(page.get_by_text("bessemer task submit")).to_be_visible()
        for name, command in (("Functions", "code upload"), ("Schedules", "schedule create")):
            page.get_by_role("link", name=name, exact=True).click()
            expect(page.get_by_text(f"bessemer {command}")).to_be_visible()


class Busy(WorkTest):
    def test_last_nights_failures_are_found_and_retried_behind_a_backlog(self) -> None:
        self.put_code("nightly", "exit 1")
        self.put_code("filler", "true")
        nightly = {"task": {"code": "nightly", "payload": "<b>order 4711</b>"}, "cron": "0 0 1 1 *"}
        (schedule,) = self.api("POST", "schedules", {"schedules": [nightly]})["ids"]
        self.api("POST", f"schedules/{schedule}/run", {})
        oldest = self.ended(self.api("GET", "tasks")["tasks"][0]["id"])["id"]
        for _ in range(3):
            self.submit("filler", 700, delay_ms=86_400_000)

        page = self.open("schedules")
        expect(self.rows("Schedules")).to_contain_text(["Error"])
        held: list[Route] = []
        page.route(re.compile("task-failures.*previous="), lambda route: held.append(route))
        page.goto(self.url("tasks/failures"))
        expect(page.get_by_text("The search is not finished")).to_be_visible()
        expect(page.get_by_text("No failures")).to_have_count(0)
        self.until(lambda: held)
        held[0].continue_()
        expect(self.rows("Failures by cause").locator("strong")).to_have_text(["1"])
        self.link("nightly").click()
        expect(self.link("nightly(<b>order 4711</b>)")).to_be_visible()
        page.goto(self.url("tasks"))
        page.get_by_label("Search tasks").fill("4711</B>")
        expect(self.rows("Tasks")).to_have_text([re.compile(f"<b>order 4711</b>{oldest}")])
        self.check_page()

        newest = self.ended(self.submit("nightly")[0])["id"]
        self.put_code("nightly", "true")
        with self.clicks_at_most(5) as page:
            page.get_by_role("link", name="Failed tasks").first.click()
            with page.expect_request(re.compile("task-failures.*ended_from_ms=")):
                page.get_by_label("Ended", exact=True).select_option("12h")
            expect(self.rows("Failures by cause").locator("strong")).to_have_text(["2"])
            self.button("Retry all that match").click()
            self.confirm("Retry 2 tasks")
            expect(self.dialog().get_by_role("status")).to_have_text("Retried 2 of 2 tasks.")
        for task in oldest, newest:
            self.assertEqual(self.ended(self.ended(task)["again"])["state"], "complete")


class BulkRetry(WorkTest):
    def count(self, query: str) -> int:
        return len(self.api("GET", f"tasks?per_page=100&{query}")["tasks"])

    def test_a_cause_is_retried_once(self) -> None:
        self.put_code(
            "flaky", 'echo start; printf "\\033[31m<b>no route</b>\\033[0m\\n"; exit "$(cat)"'
        )
        first, second, third = self.submit("flaky", 3, payload="3")
        (other,) = self.submit("flaky", payload="4")
        for task in (first, second, third, other):
            self.ended(task)
        self.api("POST", "codes/flaky/pause")
        page = self.open("tasks/failures?code=flaky", role="member")
        groups = self.rows("Failures by cause")
        expect(groups.locator("strong")).to_have_text(["3", "1"])
        expect(groups.get_by_role("link").first).to_have_text("exit code 3: <b>no route</b>")
        self.check_page()

        groups.first.get_by_role("button", name="Retry all").click()
        expect(self.dialog()).to_contain_text("3 tasks in the state error or timed out")
        self.check_page()
        by_api = self.api("POST", f"tasks/{second}/retry", {})["id"]
        self.confirm("Retry 3 tasks")
        expect(self.dialog().get_by_role("status")).to_have_text("Retried 2 of 3 tasks.")
        again = [self.ended(task).get("again") for task in (first, second, third, other)]
        self.assertEqual([bool(task) for task in again], [True, True, True, False])
        self.assertEqual(again[1], by_api)
        self.assertEqual(self.count("code=flaky&state=waiting"), 3)
        self.confirm("Close")

        groups.first.get_by_role("link").first.click()
        expect(self.rows("Tasks")).to_have_count(3)
        self.button("Retry all that match").click()
        expect(self.dialog()).to_contain_text("Nothing to retry")
        self.confirm("Close")
        page.get_by_label("Not retried").check()
        expect(page.get_by_text("No tasks match")).to_be_visible()

    def test_only_tasks_that_the_token_may_retry_are_counted(self) -> None:
        for code in ("mine", "theirs"):
            self.put_code(code, "exit 1")
            self.ended(task := self.submit(code, label="scoped")[0])
        token = self.api("POST", "tokens", {"allow": ["read:*", "invoke:*", "manage:mine"]})
        self.open("tasks?label=scoped", token=token["token"])
        self.button("Retry all that failed").click()
        self.confirm("Retry 1 task")
        expect(self.dialog().get_by_role("status")).to_have_text("Retried 1 of 1 task.")
        self.confirm("Close")
        self.link(task).click()
        expect(self.button("Edit and retry")).to_be_visible()
        expect(self.button("Retry")).to_have_count(0)

    def test_cancel_then_retry_stop_and_continue_with_a_lost_response(self) -> None:
        self.put_code("bulk", "true")
        self.submit("bulk", 510, pool="elsewhere")
        page = self.open("tasks?code=bulk", role="member")
        self.button("Cancel all…").click()
        expect(self.dialog()).to_contain_text("Running tasks continue")
        self.submit("bulk", pool="elsewhere", label="after the count")
        self.confirm("Cancel 510 tasks")
        summary = self.dialog().get_by_role("status")
        expect(summary).to_have_text("Cancelled 510 of 510 tasks.")
        self.confirm("Close")

        page.get_by_label("State").select_option("cancelled")
        expect(self.button("Cancel all…")).to_be_disabled()
        held: list[Route] = []
        page.route(
            "**/task-retries", lambda route: route.continue_() if held else held.append(route)
        )
        self.button("Retry all that match").click()
        self.confirm("Retry 510 tasks")
        self.until(lambda: held)
        self.confirm("Stop")
        # The first request is applied, and its response never arrives.
        held[0].fetch()
        held[0].abort()
        expect(summary).to_contain_text("Stopped.")
        expect(self.dialog()).to_contain_text("500: already retried")
        self.check_accessibility()
        self.confirm("Close")

        self.button("Retry all that match").click()
        self.confirm("Retry 10 tasks")
        expect(summary).to_have_text("Retried 10 of 10 tasks.")
        self.assertEqual(self.api("GET", "codes/bulk")["waiting"], 511)

    def test_the_undo_of_a_cancellation_keeps_the_due_times(self) -> None:
        self.put_code("later", "true")
        earlier, *tasks = self.submit("later", 3, delay_ms=86_400_000)
        due = self.api("GET", f"tasks/{earlier}")["delayed_until_ms"]
        self.api("POST", f"tasks/{earlier}/cancel", {})
        page = self.open("tasks?code=later", role="member")
        self.button("Cancel all…").click()
        self.confirm("Cancel 2 tasks")
        self.confirm("Undo")
        self.field("Keep the due times").uncheck()
        expect(self.dialog()).to_contain_text("2 tasks will start early")
        self.check_page()
        self.field("Keep the due times").check()
        self.confirm("Retry 2 tasks")
        expect(self.dialog().get_by_role("status")).to_have_text("Retried 2 of 2 tasks.")

        page.goto(self.url(f"tasks/{earlier}"))
        self.button("Retry").click()
        self.confirm("Retry 1 task")
        self.opened("tasks", other_than=earlier)
        for task in earlier, *tasks:
            retry = self.api("GET", f"tasks/{self.ended(task)['again']}")
            self.assertEqual(retry["delayed_until_ms"], due)


class OneTask(WorkTest):
    def test_details_result_and_links(self) -> None:
        self.put_code("second", "true")
        html = "<script>alert(1)</script><h1>hi</h1>"
        command = (
            """cat > "$RESULT_FILE"; echo '{"content_type": "text/html"}' > "$RESPONSE_FILE" """
        )
        self.put_code("first", command, on_success={"code": "second"})
        traceparent = f"00-{TRACE_ID}-00f067aa0ba902b7-01"
        (task,) = self.submit("first", payload=html, label=HOSTILE, traceparent=traceparent)
        found = self.ended(task)
        page = self.open(f"tasks/{task}", role="reader")
        expect(page.get_by_text("The task wrote no output.")).to_be_visible()
        expect(self.rows("Waterfall")).to_contain_text(["Queued", "Attempt 1 Complete"])
        expect(page.get_by_text(TRACE_ID, exact=True)).to_be_visible()
        expect(self.button("Retry")).to_have_count(0)
        self.link("Payload").click()
        expect(page.get_by_role("group", name="Payload")).to_have_text(html)
        self.link("Result").click()
        expect(page.get_by_role("group", name="Result")).to_have_text(html)
        expect(page.get_by_text("text/html")).to_be_visible()
        self.check_page()
        page.get_by_role("link", name="Attempts").click()
        expect(self.rows("Attempts")).to_contain_text([found["attempts"][0]["runner"]])
        self.check_page()
        self.link(f"second({html})").click()
        self.assertEqual(self.opened("tasks", task), found["handed_to"]["task"])
        expect(self.link(f"first({html})")).to_have_attribute("title", task)
        page.goto(self.url("tasks/nonsense"))
        expect(page.get_by_text("Not found", exact=True)).to_be_visible()

    def test_cancel_retry_and_edit(self) -> None:
        self.put_code("job", "true")
        payload = "one\r\ntwo\nthree\r\nfour\r\n"
        (task,) = self.submit("job", payload=payload, pool="elsewhere", label="a\nb")
        page = self.open(f"tasks/{task}", role="member")
        hint = self.api("GET", f"tasks/{task}/explain")["hint"]
        expect(page.get_by_text(hint)).to_be_visible()
        self.button("Cancel task").click()
        self.check_page()
        self.confirm("Cancel 1 task")
        self.assertEqual(self.ended(task)["state"], "cancelled")

        self.button("Retry").click()
        self.confirm("Retry 1 task")
        self.assertEqual(self.opened("tasks", other_than=task), self.ended(task)["again"])
        self.link(task).click()

        self.button("Edit and retry").click()
        self.field("Timeout").fill("soon")
        self.confirm("Run task")
        self.expect_error("Timeout must be a duration")
        self.check_page()
        self.field("Timeout").fill("2m")
        self.field("Payload").fill("zero\none\ntwo\nthree\n4\n")
        self.field("Pool").fill("default")
        self.confirm("Run task")
        edited = self.ended(self.opened("tasks", other_than=task))
        self.assertEqual(
            [edited[name] for name in ("state", "payload", "label", "timeout_ms")],
            ["complete", "zero\r\none\r\ntwo\nthree\r\n4\r\n", "a\nb", 120_000],
        )

    def test_editing_keeps_a_binary_payload(self) -> None:
        self.put_code("copy", 'cat > "$RESULT_FILE"')
        (task,) = self.submit("copy", payload_base64=BINARY_BASE64)
        self.ended(task)
        self.open(f"tasks/{task}/result")
        self.assertEqual(self.download("Download Result"), BINARY)
        self.button("Edit and retry").click()
        expect(self.dialog()).to_contain_text("The payload is binary (256 B)")
        self.field("Label").fill("again")
        self.confirm("Run task")
        edited = self.ended(self.opened("tasks", other_than=task))
        self.assertEqual((edited["payload_base64"], edited["label"]), (BINARY_BASE64, "again"))
