"""How a task ends, on every kind of runner."""

from testkit import wait_until

# Its cleanup outlasts the wait for output that follows a normal exit.
SAVER = """trap 'sleep 2.5 && echo saved; exit' TERM
sh -c 'echo up; exec sleep 100' & wait
"""
FILTERED = """exec > >(while read l; do sleep .1; echo "job: $l"; done) 2>&1
echo one; echo two; exit 1
"""


class EndCases:
    """Mixed into a `ProjectTest`. A runner with containers reuses them."""

    def upload_scripts(self, command: str) -> None:
        (self.work / "w.sh").write_text(SAVER)
        (self.work / "filtered.sh").write_text(FILTERED)
        files = ["w.sh", "filtered.sh"]
        self.bessemer("code", "upload", "ending", *files, "--reuse", "--command", command)

    def start_task(self, *options: str) -> str:
        return self.output("task", "submit", "ending", *options).strip()

    def outcome(self, task: str) -> tuple[str, str]:
        return self.ended(task)["state"], self.output("task", "logs", task)

    def test_every_process_gets_sigterm_and_the_grace_period(self) -> None:
        # In the worker's process group, in another session, and orphaned there.
        self.upload_scripts("setsid sh w.sh & (setsid sh w.sh &); sh w.sh $TASK_ID; echo survived")
        cancelled = self.start_task()
        late = self.start_task("--timeout-secs", "2")
        wait_until("the traps", 60, lambda: self.output("task", "logs", cancelled) == "up\n" * 3)
        self.bessemer("task", "cancel", cancelled)
        for task, expected in (cancelled, "cancelled"), (late, "timed_out"):
            state, log = self.outcome(task)
            self.assertEqual((state, log.count("saved")), (expected, 3), log)
            self.assertNotIn("survived", log)
        self.assertNotIn("killed", self.ended(cancelled).get("message", ""))

    def test_a_supervisor_stops_its_own_children(self) -> None:
        child = """setsid sh -c "trap 'echo child; exit' TERM; echo up; sleep 100 & wait" """
        self.upload_scripts(f"trap 'sleep 0.5; echo parent; kill $!; wait' TERM; {child} & wait")
        task = self.start_task()
        wait_until("the traps", 60, lambda: self.output("task", "logs", task) == "up\n")
        self.bessemer("task", "cancel", task)
        self.assertEqual(self.outcome(task), ("cancelled", "up\nparent\nchild\n"))

    def test_output_in_a_filter_reaches_the_log(self) -> None:
        self.upload_scripts("bash filtered.sh")
        for _ in range(2):
            self.assertEqual(self.outcome(self.start_task()), ("error", "job: one\njob: two\n"))

    def test_a_daemon_neither_holds_the_task_nor_times_it_out(self) -> None:
        self.upload_scripts("trap '' TERM; setsid sh -c 'sleep 20; echo survived' & echo done")
        task = self.start_task("--timeout-secs", "2")
        self.assertEqual(self.outcome(task), ("complete", "done\n"))
