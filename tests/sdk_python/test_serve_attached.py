"""A process that attaches to `bessemer dev`, and the clients, without what only Unix has."""

import json
import select
import shutil
import signal
import socket
import sys

import pytest

import bessemer
from testkit import ROOT, ProjectTest, free_ports, spawn, temporary_directory, wait_until
from worker_command_support import Worker

CLIENTS = """
import asyncio, sys
import bessemer, bessemer.testing, jobs

async def main():
    calls = [jobs.durable.ainvoke(number) for number in range(3)]
    print(await asyncio.gather(*calls), jobs.soft.invoke())
    closed = bessemer.Client(f"http://127.0.0.1:{sys.argv[1]}", timeout=0.2)
    try:
        await jobs.look.options(client=closed).asubmit()
    except bessemer.NotApplied as error:
        print("refused" in str(error))

asyncio.run(main())
with bessemer.testing.eager():
    print(bessemer.task(len, soft_timeout=5).invoke("abc"))
"""


@bessemer.task
def idle():
    pass


@pytest.mark.parametrize("address", ["7000", "127.0.0.1:0", "127.0.0.1:x", "http://127.0.0.1:7000"])
def test_a_malformed_address_is_explained(monkeypatch, address):
    monkeypatch.setenv("BESSEMER_ATTACH", address)
    with pytest.raises(bessemer.ConfigurationError, match="Set it to HOST:PORT"):
        bessemer.serve([idle])


def test_a_closed_port_is_explained(monkeypatch):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        monkeypatch.setenv("BESSEMER_ATTACH", f"127.0.0.1:{unused.getsockname()[1]}")
        monkeypatch.setenv("BESSEMER_TOKEN", "test")
        with pytest.raises(bessemer.Unavailable, match="Start `bessemer dev --attach`"):
            bessemer.serve([idle])


@pytest.mark.nightly("long-sdks")
class Attached(ProjectTest):
    @classmethod
    def launch(cls, owner):
        cls.address = f"127.0.0.1:{free_ports(1)}"
        return cls.launch_dev({}, f"--attach={cls.address}")

    def setUp(self):
        super().setUp()
        shutil.copytree(ROOT / "tests/sdk_python/serve_app", self.work, dirs_exist_ok=True)
        manifest = 'name = "shop"\n[functions.look]\nretries = 9\n'
        (self.work / "bessemer.app.toml").write_text(manifest)
        self.environment["PYTHONPATH"] = str(ROOT / "sdk/python/src")

    def attach(self, mode, **variables):
        log = self.enterContext(temporary_directory()) / "log"
        env = self.environment | {"BESSEMER_ATTACH": self.address} | variables
        command = ["env", "-C", self.work, sys.executable, "without_unix.py", "main.py", mode]
        process = Worker(spawn(*command, log=log, env=env), log)
        self.addCleanup(process.remove)
        return process

    def submit(self, code, *args):
        return self.output("task", "submit", code, json.dumps({"args": args})).strip()

    def test_tasks_and_clients_need_nothing_of_unix(self):
        (self.work / "clients.py").write_text(CLIENTS)
        for mode in "blocking", "async":
            process = self.attach(mode).ready()
            self.assertEqual(self.ok(self.call("GET", f"{self.v1}/codes/look"))["retries"], 9)
            self.assertEqual(self.log_of(self.submit("welcome", "Ada")), "welcoming Ada\n")
            self.assertEqual(self.log_of(self.submit("shared", "main.py")), "holding main.py\n")
            process.prints("welcoming Ada\n").prints("holding main.py\n")
            task = self.submit("spin")
            process.prints("spinning")
            self.bessemer("task", "cancel", task)
            done = self.execute(sys.executable, "without_unix.py", "clients.py", free_ports(1))
            self.assertEqual(done.stdout, "[0, 2, 4] cleaned up\nTrue\n3\n")
            process.process.send_signal(signal.SIGINT)
            process.process.wait(60)

    @pytest.mark.slow
    def test_ctrl_c_leaves_the_running_task_to_the_next_process(self):
        first = self.attach("blocking").ready()
        task = self.submit("hold", "gate")
        first.prints("holding gate").process.send_signal(signal.SIGINT)
        self.assertEqual(first.process.wait(60), -signal.SIGINT)
        (self.work / "gate").touch()
        self.attach("blocking")
        self.assertEqual(self.ended(task)["state"], "complete")

    def test_a_wrong_token_is_refused(self):
        for mode in "blocking", "async":
            process = self.attach(mode, BESSEMER_TOKEN="wrong")
            self.assertEqual(process.process.wait(60), 1)
            self.assertIn("ConfigurationError: The worker refused this process", process.output())

    def test_a_lost_connection_stops_the_task_and_raises(self):
        # This relay stands for the published port of a container, which the test can take away.
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        listener.settimeout(60)
        process = self.attach("blocking", BESSEMER_ATTACH=f"127.0.0.1:{listener.getsockname()[1]}")
        host, port = self.address.split(":")
        with listener.accept()[0] as near, socket.create_connection((host, int(port))) as far:

            def relay_until(text):
                def check():
                    for source, target in (near, far), (far, near):
                        while select.select([source], [], [], 0)[0]:
                            data = source.recv(1 << 16)
                            self.assertTrue(data, "the connection was closed")
                            target.sendall(data)
                    return text in process.output()

                wait_until(f"the process prints {text!r}", 60, check)

            relay_until(" is ready: ")
            task = self.submit("hold", "never")
            self.addCleanup(self.bessemer, "task", "cancel", task)
            relay_until("holding never")
        self.assertEqual(process.process.wait(60), 1)
        self.assertIn("Unavailable: The ", process.output())
        self.assertIn("will run again", process.output())
