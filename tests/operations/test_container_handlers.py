"""Handlers in containers. The engine has its own network, so only the relay leads to the node."""

import io
import sys
import sysconfig
import tarfile

import pytest

from task_support import SECRET, OwnNode
from testkit import ROOT, ProjectTest, wait_until
from testkit import engine as containers
from testkit.http import Reply, fetch
from workers_support import package

IMAGE = "handlers:1"
# Runs its event as a shell command.
HANDLER = """
import os, subprocess

instance = os.urandom(8).hex()

def handler(event, context):
    env = {**os.environ, "TOKEN": context.token}
    output = subprocess.check_output(event, shell=True, env=env, text=True).strip()
    return {"instance": instance, "file": __file__, "output": output, "token": context.token}
"""
PROGRESS = """wget -q -O /dev/null --header "Authorization: Bearer $TOKEN" \\
    --header 'Content-Type: application/json' --post-data '{"percent": 42}' \\
    $BESSEMER_URL/v1/projects/$BESSEMER_PROJECT/tasks/$TASK_ID/progress"""


def python_image(**programs: str) -> bytes:
    """BusyBox, this machine's Python, further programs, and the handler as `/app/baked.py`."""

    def needed(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        name = entry.name.rpartition("/")[2]
        return None if name.startswith(("test", "config-", "site-packages")) else entry

    packed = io.BytesIO(containers.image(python3=sys.executable, **programs))
    with tarfile.open(fileobj=packed, mode="a") as archive:
        archive.add(sysconfig.get_path("stdlib"), filter=needed)
        module = tarfile.TarInfo("app/baked.py")
        module.size = len(HANDLER)
        archive.addfile(module, io.BytesIO(HANDLER.encode()))
    return packed.getvalue()


@pytest.mark.nightly("long-docker")
@pytest.mark.docker
class ContainerHandlers(OwnNode, ProjectTest):
    @classmethod
    def setUpClass(cls) -> None:
        cls.engine = cls.enterClassContext(containers.engine_or_skip())
        variables = f"ENV PATH=/bin PYTHONHOME={sys.base_prefix}"
        options = ["--change", variables, "--change", "WORKDIR /app"]
        cls.engine.docker("import", *options, "-", IMAGE, input=python_image())

    def setUp(self) -> None:
        self.configure(container_engine=str(self.engine.socket))
        self.start()

    def deploy(self, code: str, *options: str) -> None:
        options = ("--image", IMAGE, "--handler", "app.handler", *options)
        self.bessemer("code", "upload", code, self.write("app.py", HANDLER), *options)

    def invoke(self, code: str, command: str = ":", query: str = "", status: int = 200) -> Reply:
        path = f"{self.v1}/codes/{code}/invoke?wait_ms=100000{query}"
        reply = fetch(self.node.url, "POST", path, command.encode(), token=self.token)
        self.assertEqual(reply.status, status, reply.body)
        return reply

    def instances(self) -> list[str]:
        return [directory.name for directory in self.data.glob("runner/*/attempts/warm.*")]

    def assert_stop_leaves_nothing(self) -> None:
        self.assertEqual(self.node.stop(), 0)
        self.assertEqual((self.engine.left(), self.instances()), ([], []))

    def test_tasks_share_an_instance_but_not_their_token_log_or_timeout(self) -> None:
        self.bessemer("secret", "set", "ONE", stdin=SECRET)
        self.deploy("app", "--secret", "ONE")
        command = f"{PROGRESS} && echo $TASK_ID $TOKEN $ONE >&2 && echo >> calls && wc -l < calls"
        for calls in "123":
            reply = self.invoke("app", command)
            self.assertEqual(reply.json()["output"], calls)
            self.assertEqual(self.log(reply.task), f"{reply.task} *** ***\n")
            self.assertEqual(self.iron_task(reply.task)["percent"], 42)
        first = reply.json()
        mask = 'printf %s "$BESSEMER_MASK_KEY$ONE" | nc 127.0.0.1 "${BESSEMER_MASK_ADDRESS#*:}"'
        self.assertEqual(self.invoke("app", mask).json()["output"], "***")
        refused = self.invoke("app", f"TOKEN={first['token']}; {PROGRESS}", status=502)
        self.assertIn("CalledProcessError", refused.json()["detail"])
        self.assertIn("HTTP/1.1 401", self.log(refused.task))
        self.assertEqual(self.invoke("app").json()["instance"], first["instance"])

        late = self.invoke("app", "sleep 100", "&timeout_ms=1000", status=502)
        self.assertEqual(self.iron_task(late.task)["status"], "timeout")
        self.assertRegex(self.run_cli("task", "logs", late.task).stdout, r"line \d+ in handler")
        self.assertEqual(self.invoke("app", command).json()["output"], "1")
        self.assert_stop_leaves_nothing()

    def test_a_module_of_the_image_is_kept_ready_until_its_code_is_deleted(self) -> None:
        options = "--runtime python --handler baked.handler --warm-min 1".split()
        self.bessemer("code", "upload", "app", "--image", IMAGE, *options)
        wait_until("an instance without a task", 60, self.instances)
        self.assertEqual(self.invoke("app").json()["file"], "/app/baked.py")
        self.ok(self.call("DELETE", f"{self.v1}/codes/app"))
        wait_until("no instance", 60, lambda: not self.instances())
        self.assert_stop_leaves_nothing()

    def test_lambda_compat_and_the_import_hook(self) -> None:
        hook = ROOT / "crates/deploy/src/build/sitecustomize.py"
        files = {
            "app.py": HANDLER,
            "dataclasses.py": "raise SyntaxError",
            "gauge.py": "import dataclasses; print('gauge')",
            ".bessemer-imports/sitecustomize.py": hook.read_text(),
            ".bessemer-imports/dependencies.txt": "dataclasses.py\ngauge.py",
        }
        (self.work / "app.zip").write_bytes(package(files))
        options = ["--image", IMAGE, "--handler", "app.handler", "--lambda-compat"]
        self.bessemer("code", "upload", "app", "app.zip", *options)
        command = "python3 -m gauge > /tmp/a && cd / && python3 -m gauge && cat $TMPDIR/a"
        self.assertEqual(self.invoke("app", command).json()["output"], "gauge\ngauge")

    def test_only_the_instance_reaches_its_runtime_api(self) -> None:
        self.deploy("app")
        self.deploy("other", "--env", "A=1")
        address = self.invoke("app", "echo $AWS_LAMBDA_RUNTIME_API").json()["output"]
        probe = f"timeout 10 wget -q -O - http://{address}/ 2>&1; true"
        self.assertIn("404 Not Found", self.invoke("app", probe).json()["output"])
        self.assertIn("Connection refused", self.invoke("other", probe).json()["output"])
        self.assertIn("Connection refused", self.run_task(probe, "--image", IMAGE))
        self.assert_stop_leaves_nothing()

    @pytest.mark.slow
    def test_concurrent_tasks_share_a_container_across_a_restart(self) -> None:
        self.deploy("app", "--instance-concurrency", "3")
        command = "echo waiting >&2; until [ -e $TMPDIR/go ]; do sleep 0.05; done"
        tasks = []
        for _ in range(3):
            tasks.append(self.output("task", "submit", "app", command).strip())
            self.wait_for_log(tasks[-1], "[instance] waiting\n")
        (directory,) = self.data.glob("runner/*/attempts/warm.*/mnt/tmp")
        self.node.kill()
        self.node.start()
        self.wait_ready()
        (directory / "go").touch()
        ends = [(found["state"], len(found["attempts"])) for found in map(self.ended, tasks)]
        self.assertEqual(ends, [("complete", 1)] * 3)
        wait_until("no instance", 60, lambda: not self.instances())
        self.assert_stop_leaves_nothing()

    @pytest.mark.slow
    def test_a_restarted_node_finishes_the_task_of_a_busy_instance(self) -> None:
        self.deploy("app")
        command = "echo waiting >&2; until [ -e $TMPDIR/go ]; do sleep 0.05; done; echo done"
        task = self.output("task", "submit", "app", command).strip()
        self.wait_for_log(task, "waiting\n")
        (directory,) = self.data.glob("runner/*/attempts/warm.*/mnt/tmp")
        # Leaves a second, idle instance.
        self.invoke("app")
        self.node.kill()
        self.node.start()
        self.wait_ready()
        (directory / "go").touch()
        self.assertEqual(self.finish(task), "waiting\n")
        result = self.ok(self.call("GET", f"{self.v1}/tasks/{task}/result"))
        self.assertEqual(result["output"], "done")
        wait_until("no instance", 60, lambda: not self.instances())
        self.assert_stop_leaves_nothing()
