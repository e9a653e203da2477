"""The applications in `examples/` print what their READMEs say, two through the kill of a node."""

import concurrent.futures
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

from test_task_failover import sdk_image
from testkit import ClusterTest, binary, execute, own_environment, wait_until
from testkit import engine as containers
from testkit.cases import temporary_directory
from testkit.ports import free_ports

EXAMPLES = pathlib.Path(__file__).resolve().parents[2] / "examples"
HOLDING_FFMPEG = """#!/bin/sh
case "$*" in *part-0005.mkv*)
    while [ -e /data/hold ]; do touch "/data/held-$TASK_ID"; sleep 0.1; done
esac
exec real_ffmpeg "$@"
"""


def blocks(name, kind):
    readme = (EXAMPLES / name / "README.md").read_text()
    return re.findall(rf"```{kind}\n(.*?)```", readme, re.DOTALL)


class Example(ClusterTest):
    def start(self, count, **config):
        for tool in "curl", "jq":
            if shutil.which(tool) is None:
                self.skipTest(f"{tool} is not installed")
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.work / "keys").write_text("ab" * 32)
        keys = str(self.work / "keys")
        config |= {"encryption_key_file": keys, "push_allow_networks": ["127.0.0.0/8"]}
        self.start_cluster(count, **config)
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

    def tasks(self, query: str) -> list[dict]:
        return self.ok(self.nodes[0].call("GET", f"/v1/projects/p/tasks?{query}"))["tasks"]


@pytest.mark.nightly("long-sdks")
class Applications(Example):
    def size(self, queue, field="size"):
        node = next(node for node in self.nodes if node.process.poll() is None)
        return self.ok(node.call("GET", f"/v1/projects/p/queues/{queue}"))[field]

    @pytest.mark.quick
    def test_slack_command(self):
        self.start(1)
        self.follow("slack-command", blocks("slack-command", "sh run"))
        tasks = self.ok(self.nodes[0].call("GET", "/v1/projects/p/tasks"))["tasks"]
        self.assertEqual(len(tasks), 2, "the forged request must not start a task")

    def test_flaky_receiver_through_a_leader_kill(self):
        self.start(3)
        leader = self.leader()
        *until_posted, wait, redrive = blocks("flaky-receiver", "sh run")
        kill = f"kill -KILL {leader.process.pid}\n"
        self.follow("flaky-receiver", [*until_posted, kill, wait, redrive])
        self.assertEqual(leader.process.wait(60), -signal.SIGKILL)
        self.assertEqual(self.size("failed-jobs"), 0)

    def test_order_approval(self) -> None:
        self.start(1)
        self.follow("order-approval", blocks("order-approval", "sh run"))
        self.assertEqual(len(self.tasks("code=ship")), 2)

    def test_document_pipeline(self) -> None:
        self.start(1)
        port = free_ports(2)
        ports = f"WEB_PORT={port} LLM_PORT={port + 1}\n"
        self.follow("document-pipeline", [ports, *blocks("document-pipeline", "sh run")])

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

    def test_stream_moderation(self):
        self.start(1)
        self.follow("stream-moderation", blocks("stream-moderation", "sh run"))
        self.assertEqual(self.size("posts", "total"), 5, "each post enters the queue once")
        self.assertEqual(self.size("position"), 1)


@pytest.mark.nightly("long-docker")
@pytest.mark.docker
class MediaPipeline(Example):
    def import_media_image(self, engine: containers.Engine) -> None:
        """Its ffmpeg holds the sixth part back while the file `/data/hold` exists."""
        wrapper = self.enterContext(temporary_directory()) / "ffmpeg"
        wrapper.write_text(HOLDING_FFMPEG)
        wrapper.chmod(0o755)
        image = sdk_image(ffmpeg=str(wrapper), real_ffmpeg="ffmpeg")
        variables = f"ENV PATH=/bin PYTHONHOME={sys.base_prefix}"
        engine.docker("import", "--change", variables, "-", "media:1", input=image)

    def kill_the_holder(self, volume: pathlib.Path) -> None:
        """Kills the node whose task is held, and releases that task's orphan."""
        held = wait_until("a part is held", 120, lambda: list(volume.glob("held-*")))
        path = f"/v1/projects/p/tasks/{held[0].name.removeprefix('held-')}"
        runner = self.ok(self.nodes[0].call("GET", path))["attempts"][0]["runner"]
        victim = next(node for node in self.nodes if runner == f"node-{node.id}")
        victim.kill()
        self.nodes = [node for node in self.nodes if node is not victim]
        (volume / "hold").unlink()
        end = ("runner", "end-graces", runner)
        wait_until("its graces are ended", 90, lambda: self.cli(*end).returncode == 0, 1)

    def test_media_pipeline_through_a_node_kill(self) -> None:
        if not shutil.which("ffmpeg"):
            self.skipTest("ffmpeg is not installed")
        engine = self.enterContext(containers.engine_or_skip())
        self.import_media_image(engine)
        volume = self.enterContext(temporary_directory())
        os.chown(volume, 65533, 0)
        for name in ".bessemer-volume", "hold":
            (volume / name).touch()
        volumes = [f"media={volume}:p"]
        self.start(3, container_engine=str(engine.socket), task_volumes=volumes, task_cpus_total=1)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            killed = pool.submit(self.kill_the_holder, volume)
            self.follow("media-pipeline", blocks("media-pipeline", "sh run"))
            killed.result()

        paths = [f"/v1/projects/p/tasks/{task['id']}" for task in self.tasks("code=transcode")]
        attempts = [self.ok(self.nodes[0].call("GET", path))["attempts"] for path in paths]
        self.assertEqual(len(attempts), 12)
        self.assertGreater(max(map(len, attempts)), 1, "the held part ran again")
        self.assertEqual(len({one["runner"] for some in attempts for one in some}), 3)
        # A missing, repeated or misplaced part would differ from the source's frames.
        inputs = ["-i", volume / "talk-h264.mp4", "-i", volume / "talk.mkv"]
        compare = "[0]settb=1/25,setpts=N[a];[1]settb=1/25,setpts=N[b];[a][b]psnr=stats_file=-"
        frames = execute("ffmpeg", "-nostdin", *inputs, "-lavfi", compare, "-f", "null", "-").stdout
        decibels = [float(value) for value in re.findall(r"psnr_avg:(\S+)", frames)]
        self.assertEqual(len(decibels), 600)
        self.assertGreater(min(decibels), 30)
