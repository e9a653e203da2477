"""Tasks with a secret, a token and a result, on a dedicated runner of the last release.

Only `upgrade.py` runs this workload. It reports violations in `lab.wrongs`.
"""

import time

import testkit
from workloads import Workload

POOL = "released"
COMMAND = (
    """test -n "$BESSEMER_TOKEN" && echo "$(cat "$PAYLOAD_FILE") ${#WORD}" > "$RESULT_FILE" """
)
SECRET = "a secret value"


class ReleasedRunner(Workload):
    name = "released-runner"

    def set_up(self) -> None:
        """The runner keeps the binary that the cluster starts with, and is never restarted."""
        self.submitted = 0
        token = self.dir / "token"
        token.touch(0o600)
        admin = self.lab.info["admin_token"]
        token.write_text(self.command("pool", "token", POOL, "--token", admin))
        flags = ["--nodes", ",".join(self.lab.urls), "--pools", POOL, "--name", POOL]
        flags += ["--token-file", token, "--dir", self.dir / "data"]
        runner = testkit.spawn(self.lab.binary, "runner", *flags, log=self.dir / "log")
        self.at_end.callback(runner.wait, 90)
        self.at_end.callback(runner.terminate)
        self.sure("PUT", f"{self.project}/secrets/WORD", {"value": SECRET})
        self.command("code", "upload", POOL, "--command", COMMAND, "--secret", "WORD")

    def clients(self) -> list:
        return [self.run_task]

    def run_task(self) -> None:
        self.submitted += 1
        task = {"code": POOL, "pool": POOL, "payload": f"task {self.submitted}"}
        [created] = self.sure("POST", f"{self.project}/tasks", {"tasks": [task]}).body["ids"]
        path = f"{self.project}/tasks/{created}"
        testkit.wait_recovered(
            f"task {created} ends on the released runner",
            90,
            lambda: "ended_at_ms" in self.sure("GET", f"{path}?wait_ms=2000").body,
        )
        result = self.sure("GET", f"{path}/result")
        if result.body != {"text": f"{task['payload']} {len(SECRET)}\n"}:
            self.lab.wrongs.append(f"result {result} of {self.sure('GET', path)}")
        time.sleep(0.2)

    def settle(self) -> None:
        self.run_task()
        print(f"    the released runner ran {self.submitted} tasks", flush=True)
