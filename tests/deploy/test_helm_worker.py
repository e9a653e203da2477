"""The worker example against a real API server, and its pod's command against a real node.

No kubelet runs the pod. The test starts its command as a process, with the pod's variables.
"""

import base64
import json
import subprocess
import types
import unittest

import keda_stand_in
from cloud_support import Client, Lab, eventually
from kubernetes_lab import ControlPlane, Release
from package_support import ROOT
from testkit import Unknown, Unsent, request

EXAMPLE = ROOT / "deploy/kubernetes/worker.yaml"
NAME = "shop-worker"
TASKS = """
import os, time
import bessemer

@bessemer.task
def hold():
    print("started")
    while not os.path.exists("finish"):
        time.sleep(0.1)
    print("finished")
"""


class WorkerExampleTest(unittest.TestCase):
    def setUp(self) -> None:
        self.lab = Lab(self.addCleanup)
        ControlPlane(self.lab)
        keda_stand_in.install(self.lab)
        self.release = Release(self.lab, "queues")
        self.files = self.lab.directory / "local"
        options = ["--name", self.release.service, "--no-tasks", "--out", self.files]
        self.lab.run("bessemer", "cluster", "init", "127.0.0.1", *options)
        self.lab.start("node", "bessemer", "node", "--config", self.files / "node-1/bessemer.toml")
        self.client = Client(self.lab, self.files, "https://127.0.0.1:8080")
        eventually("the node is healthy", self.client.healthy_ids, self.logs)
        self.client.create_data()
        (self.lab.directory / "shop").mkdir()
        (self.lab.directory / "shop/tasks.py").write_text(TASKS)

    def logs(self) -> str:
        paths = [self.lab.directory / f"{name}.log" for name in ("node", "worker")]
        return "\n".join([self.release.events(), *(it.read_text() for it in paths if it.exists())])

    def apply_example(self) -> None:
        """Follows the manual."""
        token = self.client.in_project("token", "create", "--worker").strip()
        files = ["--from-file=token=/dev/stdin", f"--from-file={self.files}/ca.pem"]
        self.release.kubectl("create", "secret", "generic", NAME, *files, input=token)
        manifest = EXAMPLE.read_text().replace("PROJECT_ID", self.client.project)
        self.release.kubectl("apply", "--validate=strict", "-f", "-", input=manifest)

    def secret(self, name: str, key: str) -> str:
        return base64.b64decode(self.release.get("secret", name)["data"][key]).decode()

    def start(self, pod: dict) -> subprocess.Popen[bytes]:
        (container,) = pod["containers"]
        variables = {
            entry["name"]: entry.get("value") or self.secret(**entry["valueFrom"]["secretKeyRef"])
            for entry in container["env"]
        }
        mounts = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
        mounted = {
            f"{mounts[volume['name']]}/{item['path']}": (
                volume["secret"]["secretName"],
                item["key"],
            )
            for volume in pod["volumes"]
            for item in volume.get("secret", {}).get("items", [])
        }
        trusted = self.lab.directory / "mounted.pem"
        trusted.write_text(self.secret(*mounted[variables["BESSEMER_CA_FILE"]]))
        variables |= {
            "BESSEMER_CA_FILE": str(trusted),
            "BESSEMER_URL": variables["BESSEMER_URL"].replace(self.release.service, "127.0.0.1"),
            "PYTHONPATH": str(ROOT / "sdk/python/src"),
        }
        return self.lab.start("worker", *container["command"], **variables)

    def passes(self, container: dict, probe: str) -> bool:
        target = container[probe]["httpGet"]
        (port,) = (it["containerPort"] for it in container["ports"] if it["name"] == target["port"])
        try:
            return request(f"http://127.0.0.1:{port}", "GET", target["path"], "").status == 200
        except (Unknown, Unsent):
            return False

    def scale(self) -> int:
        hosts = {self.release.service: "127.0.0.1"}
        return keda_stand_in.scale(types.SimpleNamespace(release=self.release, hosts=hosts), NAME)

    def test_the_example_is_admitted_becomes_ready_scales_and_drains(self) -> None:
        self.apply_example()
        (manifest,) = eventually("a pod is admitted", self.release.pods, self.logs).values()
        pod = manifest["spec"]
        (container,) = pod["containers"]
        flags = dict(word.split("=") for word in container["command"] if "=" in word)
        self.assertGreater(pod["terminationGracePeriodSeconds"], int(flags["--drain-secs"]) + 10)
        limit_kib = int(container["resources"]["limits"]["memory"].removesuffix("Gi")) << 20
        self.assertLess(int(flags["--processes"]) * int(flags["--max-memory-per-child"]), limit_kib)
        worker = self.start(pod)
        eventually("it is ready", lambda: self.passes(container, "readinessProbe"), self.logs)
        self.assertEqual(self.scale(), 1)

        processes, payload = int(flags["--processes"]), json.dumps({"args": []})
        submit = ["task", "submit", "hold", payload]
        tasks = [self.client.in_project(*submit).strip() for _ in range(2 * processes + 1)]
        self.assertEqual(self.scale(), 3)
        eventually("three pods are admitted", lambda: len(self.release.pods()) == 3, self.logs)

        running = tasks[:processes]
        eventually("tasks run", lambda: all(map(self.client.log, running)), self.logs)
        worker.terminate()
        eventually("it drains", lambda: not self.passes(container, "readinessProbe"), self.logs)
        self.assertTrue(self.passes(container, "livenessProbe"))
        (self.lab.directory / "finish").touch()
        self.assertEqual(worker.wait(120), 0, self.logs())
        self.assertEqual(list(map(self.client.log, running)), ["started\nfinished\n"] * processes)
        self.assertEqual(self.scale(), 2)
