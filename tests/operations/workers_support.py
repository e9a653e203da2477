"""The worker cases that hold on every runner, and shortcuts to upload and run workers."""

import dataclasses
import io
import json
import zipfile

from testkit import (
    wait_until,
)
from testkit.http import fetch

BOM = "\ufeff"


@dataclasses.dataclass
class Result:
    status: str
    message: str
    log: str


def package(files: dict[str, bytes | str]) -> bytes:
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return packed.getvalue()


class CommonCases:
    """Mixed into a `ProjectTest`."""

    @property
    def code(self) -> str:
        return self.id().rsplit(".", 1)[1]

    def fetch(self, method: str, path: str, body: bytes | None = None, **headers: str) -> bytes:
        """The body of a successful response. `_` in a header's name is `-`."""
        headers = {"Content_Type": "application/json", **headers}
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        headers["Authorization"] = f"OAuth {self.token}"
        reply = fetch(self.node.url, method, path, body, headers)
        return self.ok(reply)

    def post(self, path: str, body: object) -> dict:
        return json.loads(self.fetch("POST", path, json.dumps(body).encode()))

    def upload(self, files: dict[str, bytes | str] | None = None, **settings: object) -> None:
        """Uploads a revision of this test's code as an IronWorker client does."""
        parts = [('name="data"', json.dumps({"name": self.code, **settings}).encode())]
        if files:
            parts.append(('name="file"; filename="code.zip"', package(files)))
        body = b"".join(
            f"--part\r\nContent-Disposition: form-data; {name}\r\n\r\n".encode() + data + b"\r\n"
            for name, data in parts
        )
        kind = "multipart/form-data; boundary=part"
        self.fetch("POST", f"{self.v2}/codes", body + b"--part--\r\n", Content_Type=kind)

    def submit(self, payload: str = "", **options: object) -> str:
        task = {"code_name": self.code, "payload": payload, **options}
        return self.post(f"{self.v2}/tasks", {"tasks": [task]})["tasks"][0]["id"]

    def result(self, task: str) -> Result:
        self.ended(task)
        info = self.iron_task(task)
        log = self.fetch("GET", f"{self.v2}/tasks/{task}/log")
        return Result(info["status"], info.get("msg", ""), log.decode())

    def wait_for_message(self, task: str, text: str) -> None:
        """For a task that cannot start on this machine and waits for another one."""
        wait_until(f"message {text!r}", 30, lambda: text in self.iron_task(task).get("msg", ""))
        self.post(f"{self.v2}/tasks/{task}/cancel", {})

    def run_worker(self, files: dict[str, bytes | str] | None = None, **settings: object) -> Result:
        self.upload(files, **settings)
        return self.result(self.submit())

    def assert_prints(self, result: Result, log: str) -> None:
        self.assertEqual((result.status, result.log), ("complete", log), result.message)

    def assert_fails(self, result: Result, *phrases: str) -> None:
        self.assertEqual(result.status, "error", result)
        for phrase in phrases:
            self.assertIn(phrase, result.message)

    def script(self, text: str, name: str = "job", **settings: object) -> Result:
        return self.run_worker({name: text}, file_name=name, **settings)

    def test_a_script_runs_under_its_shebang(self) -> None:
        lines = [
            "#!/bin/bash",
            "#! /bin/bash -e -u",
            "#!/usr/bin/env bash",
            "#!/usr/bin/env -S bash -eu",
            "#!/opt/nowhere/bin/bash",
            "#!/bin/bash\r",
            BOM + "#!/bin/bash",
        ]
        for line in lines:
            with self.subTest(line):
                text = f"{line}\necho ${{BASH_VERSION:+bash}}\n"
                self.assert_prints(self.script(text, "job.sh"), "bash\n")

    def test_shebang_options_apply(self) -> None:
        self.assert_fails(self.script("#!/bin/sh -e\nfalse\necho ignored\n"), "exit code 1")

    def test_a_runtime_overrides_the_shebang(self) -> None:
        self.assert_prints(self.script("#!/bin/false\necho ok\n", runtime="sh"), "ok\n")

    def test_text_without_a_shebang_runs_by_extension_or_under_sh(self) -> None:
        self.assert_prints(self.script("echo ok\n"), "ok\n")
        self.assert_prints(self.script("echo ${BASH_VERSION:+bash}\n", "job.bash"), "bash\n")

    def test_a_missing_interpreter_is_named(self) -> None:
        self.assert_fails(self.script("#!/usr/bin/env cobol9\n"), "#! line of ./job", "cobol9")

    def test_a_shell_script_from_windows_runs(self) -> None:
        files = {"run.sh": BOM + "#!/bin/sh\r\nset -e\r\nif true; then\r\n echo ok\r\nfi\r\n"}
        for settings in [
            {"file_name": "run.sh"},
            {"file_name": "run.sh", "runtime": "sh"},
            {"command": "./run.sh now"},
            {"command": "sh -e run.sh"},
        ]:
            with self.subTest(settings):
                self.assert_prints(self.run_worker(files, **settings), "ok\n")

    def test_a_failure_from_line_ends_names_the_script(self) -> None:
        files = {
            "windows.sh": "#!/bin/sh\r\nset -e\r\n",
            "mixed.sh": "set -e\r\nexit 3\n",
            "outer.sh": 'sh "$TASK_DIR/windows.sh"\n',
            "plain.sh": "exit 3\n",
        }
        for command, culprit in [
            ("true && ./windows.sh", "windows.sh"),
            ("sh mixed.sh", "mixed.sh"),
            ("sh outer.sh", "windows.sh"),
        ]:
            with self.subTest(command):
                result = self.run_worker(files, command=command)
                self.assert_fails(result, f"{culprit} has Windows (CRLF) line ends")
        self.assertEqual(self.run_worker(files, command="sh plain.sh").message, "exit code 3")

    def test_python_is_unbuffered_unless_the_code_says_otherwise(self) -> None:
        text = 'echo "[$PYTHONUNBUFFERED]"'
        self.assert_prints(self.script(text), "[1]\n")
        self.assert_prints(self.script(text, env_vars={"PYTHONUNBUFFERED": ""}), "[]\n")

    def test_config_is_named_only_if_there_is_one(self) -> None:
        text = """echo "${CONFIG_FILE-unset} ${SCHEDULE_ID-unset} ${HEADERS_FILE-unset}"
            test "$1 $2" = "-d $TASK_DIR/" && shift 8 && echo "$1" $(test -z "$2" || cat "$2")"""
        self.assert_prints(self.script(text, runtime="sh"), "unset unset unset\n\n")
        result = self.script(text, runtime="sh", config="a: 1")
        self.assertRegex(result.log, r"^\S*/mnt/config unset unset\n-config a: 1\n$")

    def test_a_scheduled_task_gets_the_id_of_its_schedule(self) -> None:
        self.upload({"job": 'shift 8; echo "$SCHEDULE_ID $*"'}, file_name="job", runtime="sh")
        schedules = {"schedules": [{"code_name": self.code, "payload": ""}]}
        schedule = self.post(f"{self.v2}/schedules", schedules)["schedules"][0]["id"]
        path = f"{self.v2}/tasks?code_name={self.code}"
        tasks = wait_until("a run", 30, lambda: json.loads(self.fetch("GET", path))["tasks"])
        self.assert_prints(self.result(tasks[0]["id"]), f"{schedule} -schedule_id {schedule}\n")

    def test_a_webhook_task_finds_its_headers(self) -> None:
        self.upload({"job": 'cat "$HEADERS_FILE"'}, file_name="job")
        path = f"{self.v2}/tasks/webhook?code_name={self.code}"
        task = json.loads(self.fetch("POST", path, b"{}", X_Event='a "b"'))["id"]
        self.assertEqual(json.loads(self.result(task).log)["x-event"], 'a "b"')

    def test_an_unknown_stack_is_ignored(self) -> None:
        self.assert_prints(self.script("echo ok", runtime="sh", stack="scala-2.9"), "ok\n")
