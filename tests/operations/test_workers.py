"""How the process runner starts scripts and commands, and what they find."""

import json

import pytest

from testkit import ClusterTest, Node, ProjectTest, wait_until
from workers_support import BOM, CommonCases


class ProcessWorkers(CommonCases, ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        ruby = cls.directory / "ruby-2.1/bin/ruby"
        ruby.parent.mkdir(parents=True)
        ruby.write_text('#!/bin/sh\necho "ruby 2.1 runs $1"\n')
        ruby.chmod(0o755)
        return cls.launch_dev({"BESSEMER_RUNNER_STACKS": f"ruby-2.1={ruby}"})

    def test_python_output_reaches_the_log_before_a_timeout(self) -> None:
        text = "import sys, time\nprint('one')\nprint('two', file=sys.stderr)\ntime.sleep(60)\n"
        self.upload({"job.py": text}, command="python3 job.py")
        task = self.submit()
        path = f"{self.v1}/tasks/{task}/log"
        wait_until("it runs", 30, lambda: self.iron_task(task)["status"] == "running")
        wait_until("its output", 30, lambda: self.fetch("GET", path) == b"one\ntwo\n")
        self.post(f"{self.v2}/tasks/{task}/cancel", {})

    def test_python_scripts_from_other_machines_run(self) -> None:
        for line in ["#!/Users/me/venv/bin/python3", "#!/usr/bin/env python", "# none"]:
            with self.subTest(line):
                self.assert_prints(self.script(f"{BOM}{line}\r\nprint('ok')\r\n", "job.py"), "ok\n")

    def test_utf16_is_named(self) -> None:
        files = {"job.sh": "echo ok\n".encode("utf-16")}
        self.assert_fails(self.run_worker(files, file_name="job.sh"), "UTF-16")
        self.assert_fails(self.run_worker(files, file_name="job.sh", runtime="sh"), "UTF-16")
        self.assert_fails(self.run_worker(files, command="bash job.sh"), "UTF-16")

    def test_cr_only_line_ends_are_named(self) -> None:
        files = {
            "job.sh": "# comment\recho ok\r",
            "job.py": "#!/usr/bin/env python3\rprint('ok')\r",
            "inner.sh": "set -e\recho ok\r",
        }
        for culprit, settings in [
            ("job.sh", {"file_name": "job.sh", "runtime": "sh"}),
            ("job.py", {"file_name": "job.py"}),
            ("inner.sh", {"command": "true && sh inner.sh"}),
        ]:
            result = self.run_worker(files, **settings)
            self.assert_fails(result, f"{culprit} has CR-only line ends")
        self.assert_prints(self.run_worker(files, file_name="job.py", runtime="python"), "ok\n")

    def test_a_stack_provides_the_interpreter(self) -> None:
        wrapper = self.script("ruby main.rb", runtime="sh", stack="ruby-2.1")
        self.assert_prints(wrapper, "ruby 2.1 runs main.rb\n")
        direct = self.script("", "main.rb", runtime="ruby", stack="ruby-2.1")
        self.assert_prints(direct, "ruby 2.1 runs main.rb\n")
        self.assertIn("ruby-2.1", json.loads(self.fetch("GET", "/2/stacks")))


@pytest.mark.nightly("long-workers")
@pytest.mark.root
class IsolatedProcessWorkers(CommonCases, ProjectTest):
    """The same under `task_user`."""

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return cls.launch_dev({"BESSEMER_TASK_USER": "nobody"})

    @pytest.mark.slow
    def test_the_worker_is_not_root(self) -> None:
        self.assert_prints(self.script("id -un"), "nobody\n")
