"""The applications in `examples/` print what their READMEs say, one through a leader kill."""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile

import pytest

from testkit import ClusterTest, binary, own_environment

EXAMPLES = pathlib.Path(__file__).resolve().parents[2] / "examples"


def blocks(name, kind):
    readme = (EXAMPLES / name / "README.md").read_text()
    return re.findall(rf"```{kind}\n(.*?)```", readme, re.DOTALL)


class Applications(ClusterTest):
    def start(self, count):
        for tool in "curl", "jq":
            if shutil.which(tool) is None:
                self.skipTest(f"{tool} is not installed")
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.work / "keys").write_text("ab" * 32)
        keys = str(self.work / "keys")
        self.start_cluster(count, encryption_key_file=keys, push_allow_networks=["127.0.0.0/8"])
        self.token = self.create_project()

    def follow(self, name, commands):
        """Runs the commands in one shell, and compares all of their output with the README."""
        folders = [str(pathlib.Path(binary()).resolve().parent), os.path.dirname(sys.executable)]
        environment = {
            **own_environment(),
            "PATH": os.pathsep.join([*folders, *os.get_exec_path()]),
            "PYTHONPATH": str(EXAMPLES.parent / "sdk/python/src"),
            "TMPDIR": str(self.work),
            "BESSEMER_URL": ",".join(node.url for node in self.nodes),
            "BESSEMER_PROJECT": "p",
            "BESSEMER_TOKEN": self.token,
        }
        output, errors = self.work / "output", self.work / "errors"
        with output.open("w") as stdout, errors.open("w") as stderr:
            shell = subprocess.Popen(
                ["sh", "-exc", "".join(commands)],
                cwd=EXAMPLES / name,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
                start_new_session=True,
            )
        with contextlib.suppress(subprocess.TimeoutExpired):
            shell.wait(180)
        # After a failure, its stand-in is still running.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        self.assertEqual(shell.wait(), 0, errors.read_text()[-2000:])
        self.assertEqual(output.read_text(), "".join(blocks(name, "text output")))

    def size(self, queue, field="size"):
        node = next(node for node in self.nodes if node.process.poll() is None)
        return self.ok(node.call("GET", f"/v1/projects/p/queues/{queue}"))[field]

    def test_slack_command(self):
        self.start(1)
        self.follow("slack-command", blocks("slack-command", "sh run"))
        tasks = self.ok(self.nodes[0].call("GET", "/v1/projects/p/tasks"))["tasks"]
        self.assertEqual(len(tasks), 2, "the forged request must not start a task")

    @pytest.mark.slow
    def test_flaky_receiver_through_a_leader_kill(self):
        self.start(3)
        leader = self.leader()
        *until_posted, wait, redrive = blocks("flaky-receiver", "sh run")
        kill = f"kill -KILL {leader.process.pid}\n"
        self.follow("flaky-receiver", [*until_posted, kill, wait, redrive])
        self.assertEqual(leader.process.wait(60), -signal.SIGKILL)
        self.assertEqual(self.size("failed-jobs"), 0)

    def tasks(self, query: str) -> list[dict]:
        return self.ok(self.nodes[0].call("GET", f"/v1/projects/p/tasks?{query}"))["tasks"]

    def test_media_pipeline(self) -> None:
        self.start(1)
        self.follow("media-pipeline", blocks("media-pipeline", "sh run"))
        self.assertEqual(len(self.tasks("code=album")), 2)
        self.assertEqual(len(self.tasks("code=thumbnail")), 3, "none is retried or repeated")
        self.assertEqual(len(self.tasks("code=publish")), 1)

    @pytest.mark.slow
    def test_order_approval(self) -> None:
        self.start(1)
        self.follow("order-approval", blocks("order-approval", "sh run"))
        self.assertEqual(len(self.tasks("code=ship")), 2)

    @pytest.mark.slow
    def test_notifications(self) -> None:
        self.start(1)
        self.follow("notifications", blocks("notifications", "sh run"))

        def assigned_ms(key: str) -> list[int]:
            paths = [f"/v1/projects/p/tasks/{task['id']}" for task in self.tasks(f"key={key}")]
            tasks = [self.ok(self.nodes[0].call("GET", path)) for path in paths]
            return sorted(task["attempts"][0]["assigned_at_ms"] for task in tasks)

        acme = assigned_ms("acme")
        self.assertLess(assigned_ms("globex")[0], acme[-1], "globex does not wait for acme")
        # In log time: five intervals of 200 ms, less the tolerance for a late start.
        self.assertGreaterEqual(acme[5] - acme[0], 900)

    @pytest.mark.slow
    def test_stream_moderation(self):
        self.start(1)
        self.follow("stream-moderation", blocks("stream-moderation", "sh run"))
        self.assertEqual(self.size("posts", "total"), 5, "each post enters the queue once")
        self.assertEqual(self.size("position"), 1)
