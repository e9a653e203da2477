"""Three TLS nodes without containers, a machine for workers, and a load balancer on that machine.

| node | provider | declares |
|---|---|---|
| 1 | static | PAIR_1, SPARE, SET_1, AUDITED |
| 2 | aws | PAIR_2, SINGLE |
| 3 | aws | SINGLE, SET_3 |

What the worker's machine sends directly reaches the internet from `network.STRAY`.
"""

import itertools
import json
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Sequence
from typing import Any

import lab
import testkit as clusters
from egress_lab import network
from egress_lab.site import DECLARED, Site, Violation, expect, wait
from egress_lab.workers import partner
from testkit import engine as containers
from testkit.balancer import Balancer

# Every user can read it, also in the container.
FILES = pathlib.Path("/run/shop")
# As in deploy/kubernetes/worker.yaml. The engine's default seccomp profile applies.
RESTRICTIONS = [
    "--user=65534:65534",
    "--cap-drop=ALL",
    "--security-opt=no-new-privileges",
    "--read-only",
    # A tmpfs on the test image's /tmp would get that directory's mode, which admits only root.
    "--tmpfs=/scratch",
    "--env=TMPDIR=/scratch",
]


class Worker:
    def __init__(self, process: subprocess.Popen[bytes], log: pathlib.Path) -> None:
        self.process, self.log = process, log

    def prints(self, text: str, times: int = 1) -> "Worker":
        def has_printed() -> bool:
            status, output = self.process.poll(), self.log.read_text()
            if status is not None and output.count(text) < times:
                raise Violation(f"a worker exited with {status} before {text!r}: {output[-2000:]}")
            return output.count(text) >= times

        wait(f"{text!r} in {self.log}", has_printed)
        return self

    def ready(self, times: int = 1) -> "Worker":
        return self.prints(" is ready: ", times)

    def stop(self) -> None:
        self.process.terminate()
        expect(self.process.wait(clusters.STOP_S) == 0, f"a worker failed to stop: see {self.log}")


class WorkerSite(Site):
    def __init__(self, binary: pathlib.Path, directory: pathlib.Path, cgroup: str, groups: int):
        super().__init__(binary, directory, cgroup, groups)
        self.tls = True
        # A node that is stopped must wait for the tasks that use its tunnels.
        self.extra_environment["BESSEMER_DRAIN_ON_STOP_MS"] = "60000"
        self.numbers = itertools.count(1)

    def equip(self, machines: Sequence[lab.Machine]) -> None:
        super().equip(machines)
        self.host = lab.Machine(self, 9)
        self.host.make()
        self.router.connect(self.host.namespace, self.host.id)
        shutil.copytree(pathlib.Path(__file__).with_name("app"), FILES)
        shutil.copytree(clusters.ROOT / "sdk/python/src/bessemer", FILES / "bessemer")
        shutil.copytree(clusters.ROOT / "sdk/node", FILES / "node_modules/bessemer")
        names = " ".join(partner.NAMES)
        (FILES / "hosts").write_text(f"127.0.0.1 localhost\n{network.ECHO} {names}\n")
        subprocess.run(["mount", "--bind", FILES / "hosts", "/etc/hosts"], check=True)
        self.partner = partner.Partner(FILES, [one for own in DECLARED.values() for one in own])
        targets = itertools.cycle(f"{machine.address}:{lab.HTTP}" for machine in machines)
        self.balancer = network.inside(
            f"/run/netns/{self.host.namespace}", lambda: Balancer(lambda: next(targets), "https")
        )
        self.engine = containers.Engine(self.directory, group=f"/{self.cgroup}")
        self.engine.network = self.host.namespace
        self.engine_started = self.threads.submit(self.start_engine)

    def add_engine(self, machine: lab.Machine) -> None:
        """The nodes need none, because they only hold addresses."""

    def start_engine(self) -> None:
        self.engine.start()
        self.engine.docker("import", "-", containers.IMAGE, input=containers.image())

    def generate(self, *words: str) -> Any:
        return super().generate(*words, *(["--name", "127.0.0.1"] if words[0] == "init" else []))

    def egress_settings(self, node: int) -> dict[str, object]:
        settings = super().egress_settings(node)
        keys = ("egress_addresses", "egress_provider", "egress_echo_url")
        return {key: settings[key] for key in keys} | {"runner_slots": 0}

    def add_project(self, name: str, codes: object = None) -> None:
        self.projects[name] = self.manage("POST", "/v1/projects", {"name": name})["id"]

    def token(self, project: str, *options: str) -> dict[str, str]:
        words = ["token", "create", "--json", "--project", project, *(options or ["--worker"])]
        return json.loads(self.cli(*words).stdout) | {"project": project}

    def start_worker(
        self,
        token: dict[str, str],
        *arguments: str,
        container: Sequence[str] | None = None,
        url: str = "",
        program: pathlib.Path | None = None,
    ) -> Worker:
        """With `container`, it runs in a restricted one that has these further options."""
        shutil.copyfile(self.info["ca_file"], FILES / "ca.pem")
        variables = {
            "BESSEMER_URL": url or self.balancer.url,
            "BESSEMER_TOKEN": token["token"],
            "BESSEMER_PROJECT": token["project"],
            "BESSEMER_CA_FILE": FILES / "ca.pem",
            "PARTNER_CA": FILES / "server.crt",
            "NODE_EXTRA_CA_CERTS": FILES / "server.crt",
            "PATH": f"{pathlib.Path(sys.executable).parent}:/usr/local/bin:/usr/bin:/bin",
            "PYTHONPATH": FILES,
        }
        program = program or pathlib.Path(self.binary)
        words = [program, "worker", "--app=shop", "--processes=2", *arguments]
        if container is None:
            start = ["nsenter", f"--net=/run/netns/{self.host.namespace}", "env", "-C", FILES, "-i"]
            start += [f"{name}={value}" for name, value in variables.items()] + ["TMPDIR=/run"]
        else:
            self.engine_started.result()
            shared = {"/usr", "/lib", "/lib64", sys.base_prefix, sys.prefix, FILES, program}
            start = self.engine.words("run", "--rm", "--pull=never", "--network=host", "-w", FILES)
            start += [f"--volume={one}:{one}:ro" for one in shared if pathlib.Path(one).exists()]
            start += [f"--env={name}={value}" for name, value in variables.items()]
            start += [*RESTRICTIONS, *container, containers.IMAGE]
        log = self.directory / f"worker-{next(self.numbers)}.log"
        with open(log, "wb") as output:
            return Worker(subprocess.Popen([*start, *words], stdout=output, stderr=output), log)

    def start_job(self, project: str, function: str, *args: object) -> str:
        return self.submit(project, function, payload=json.dumps({"args": args}))

    def result(self, project: str, job: str) -> Any:
        self.output(project, job)
        return self.call(project, "GET", f"/tasks/{job}/result")

    def invoke(self, project: str, function: str, *args: object) -> Any:
        return self.result(project, self.start_job(project, function, *args))

    def wait_running(self, project: str, job: str) -> None:
        wait(f"job {job} runs", lambda: self.task(project, job)["state"] == "running")

    def worker_egress(self, project: str) -> dict[str, Any]:
        """What the API reports of the project's only worker, once that has an address."""

        def reported() -> dict[str, Any] | None:
            listed = self.call(project, "GET", "/egress")["workers"]
            return listed[0] if len(listed) == 1 and listed[0].get("address") else None

        return wait(f"the address of the worker of {project}", reported)

    def expect_sources(self, *allowed: str) -> None:
        """The partner has seen connections since the last call, and only from these addresses."""
        seen = self.partner.take_sources()
        expect(seen and seen <= set(allowed), f"the partner saw {seen}, and admits only {allowed}")
