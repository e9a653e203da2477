"""A cluster's life as the manual describes it, with default settings and running clients."""

import json
import pathlib
import shutil

import pytest

from testkit import ROOT, binary, spawn, under_load, wait_until
from testkit.plugin import private_network
from tls_support import GeneratedNode, GeneratingTest

NAME, OPS_PORT = "mq.example.test", 9080
APPLICATION = """
import pathlib, time
import bessemer

@bessemer.task
def echo(text):
    return text

@bessemer.task(at_most_once=True)
def hold():
    pathlib.Path("held").touch()
    while not pathlib.Path("released").exists():
        time.sleep(0.1)
    return echo.invoke("a child")
"""
# Gives a client its own /etc/hosts, which stands for the DNS record of the shared name.
WITH_HOSTS = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"']


@pytest.mark.nightly("long-python")
@pytest.mark.root
class ClusterLife(GeneratingTest):
    def run_cli(self, *words):
        """Runs a command as the operator, against the running nodes."""
        urls = ",".join(node.url for node in self.nodes)
        env = self.trust | {"BESSEMER_URL": urls, "BESSEMER_TOKEN": self.admin_token}
        return self.run_program(binary(), *words, env=env).stdout.strip()

    def nodes_of(self, report):
        nodes = [GeneratedNode(self.work, report, node, OPS_PORT) for node in report["nodes"]]
        for node in nodes:
            node.environment = {"BESSEMER_INSECURE_TASKS": "false"}
            self.addCleanup(node.kill)
        return nodes

    def publish(self):
        lines = [f"{node.ops.split(':')[0]} {NAME}\n" for node in self.nodes]
        (self.work / "hosts").write_text("127.0.0.1 localhost\n" + "".join(lines))

    def start_client(self, name, url, token, *words):
        env = self.trust | {"BESSEMER_URL": url, "BESSEMER_TOKEN": token}
        env |= {"PYTHONPATH": str(ROOT / "sdk/python/src"), "no_proxy": "*"}
        command = [*WITH_HOSTS, self.work / "hosts", "env", "-C", self.work, binary(), *words]
        process = spawn(*command, log=self.work / name, env=env)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.addCleanup(lambda: print(name, (self.work / name).read_text()))
        return process

    def task(self, task):
        return json.loads(self.run_cli("task", "info", task, "--json"))

    def assert_ran_once(self, task):
        wait_until(f"{task} ends", 90, lambda: self.task(task)["state"] in ("complete", "error"))
        found = self.task(task)
        self.assertEqual((found["state"], len(found["attempts"])), ("complete", 1), found)

    def assert_clients_work(self, step):
        self.run_cli("queue", "post", "mail", step)
        followed = self.work / "follow.log"
        wait_until(f"the gRPC client prints {step}", 90, lambda: step in followed.read_text())
        self.assert_ran_once(self.run_cli("task", "submit", "echo", json.dumps([step])))

    def stop_while_busy(self, node):
        """Stops a node on which tasks run. They last longer than a stop that does not wait."""
        tasks = [self.run_cli("task", "submit", "sleep") for _ in range(6)]

        def runs_there():
            attempts = [it for task in tasks for it in self.task(task).get("attempts", [])]
            return any(attempt["runner"] == f"node-{node.id}" for attempt in attempts)

        wait_until("a task runs on the node", 30, runs_there)
        node.process.terminate()
        self.assertEqual(node.process.wait(under_load(120)), 0)
        self.nodes.remove(node)
        for task in tasks:
            self.assert_ran_once(task)

    def test_clients_carry_on_through_restarts_replacements_and_a_restore(self):
        self.enterContext(private_network())
        backups, hosts = self.work / "backups", [f"127.0.0.{number}" for number in range(11, 17)]
        report = self.generate("init", *hosts[:3], "--name", NAME, "--backup-target", backups)
        self.nodes = self.nodes_of(report)
        self.admin_token = self.nodes[0].admin_token
        self.trust = {"BESSEMER_CA_FILE": report["ca_file"]}
        for node in self.nodes:
            node.start()
        self.wait_ready()
        self.publish()
        self.trust["BESSEMER_PROJECT"] = self.run_cli("project", "create", "shop")
        self.run_cli("code", "upload", "sleep", "--command", "sleep 11")
        self.run_cli("queue", "create", "mail")
        (self.work / "shop.py").write_text(APPLICATION)
        # The worker knows only the first nodes' addresses, and the gRPC client only the name.
        first = ",".join(node.url for node in self.nodes)
        token = self.run_cli("token", "create", "--worker", "--name", "shop")
        clients = [self.start_client("worker.log", first, token, "worker", "shop", "--processes=2")]
        token = self.run_cli("token", "create", "--role", "member", "--name", "mail")
        named = f"https://{NAME}:8080"
        clients.append(self.start_client("follow.log", named, token, "queue", "follow", "mail"))
        wait_until("the worker", 60, lambda: "is ready" in (self.work / "worker.log").read_text())
        held = self.run_cli("task", "submit", "hold")
        wait_until("the long job runs", 60, (self.work / "held").exists)

        for node in list(self.nodes):
            self.stop_while_busy(node)
            node.start()
            self.nodes.append(node)
            self.wait_ready()
            self.assert_clients_work(f"restarted-{node.id}")

        for old, host in zip(list(self.nodes), hosts[3:], strict=True):
            self.stop_while_busy(old)
            added = self.generate("add-node", host, "--replaces", old.id)
            [new] = self.nodes_of(added)
            new.start()
            wait_until("the new node runs", 60, lambda new=new: new.ops_get("/livez")[0] == 200)
            self.run_cli(*added["join_command"].split()[1:])
            self.nodes.append(new)
            self.wait_ready()
            shutil.rmtree(pathlib.Path(old.file).parent)
            self.publish()
            self.assert_clients_work(f"replaced-{old.id}")

        (self.work / "released").touch()
        self.assert_ran_once(held)
        self.assertIn("a child", self.run_cli("task", "result", held))

        self.run_cli("queue", "post", "kept", "before the backup")
        self.run_cli("backup", "create", f"{backups}/")
        for node in self.nodes:
            node.kill()
            shutil.rmtree(pathlib.Path(node.file).parent / "data")
        self.nodes = self.nodes_of(self.generate("init", "--from", self.out))
        for node in self.nodes:
            self.run_cli("backup", "restore", f"{backups}/", "--config", node.file)
        for node in self.nodes:
            node.start()
        self.wait_ready()
        self.assertIn("before the backup", self.run_cli("queue", "peek", "kept"))
        self.run_cli("cluster", "resume")
        self.assert_clients_work("restored")
        self.assertEqual([client.poll() for client in clients], [None, None])
