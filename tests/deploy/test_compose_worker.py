"""The Compose file and systemd unit of docs/workers/running.md, with the wheels in one image."""

import json

import package_support as support
from package_support import blocks, run, wait_until
from test_compose import compose_prelude
from testkit import temporary_directory
from testkit.wait import wait_within

PAGE = "docs/workers/running.md"
PROGRAMS = "/srv/shop/.venv/bin"
INSTALL = f"""
useradd --system shop; mkdir -p /srv/shop/shop /etc/shop; python3 -m venv /srv/shop/.venv
{PROGRAMS}/pip install --no-index /packages/bessemer-*.whl /packages/bessemer_server-*.whl
"""
TASKS = """
import os, time, urllib.request, bessemer

@bessemer.task
def until_draining():
    try:
        while urllib.request.urlopen("http://127.0.0.1:9090/readyz").read():
            time.sleep(0.2)
    except urllib.error.HTTPError:
        assert os.getuid() != 0 and os.statvfs(".").f_flag & os.ST_RDONLY
"""


class Examples(support.DockerTest):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        network, cls.image = support.unique("network"), support.unique("shop")
        cls.remove_later("network", "rm", network)
        run("docker", "network", "create", "--internal", network)
        debian = cls.import_image(support.debian_archive("systemd,dbus,python3-venv", "worker"))
        host = cls.host = cls.start_systemd(debian, network, "shop", "--stop-signal=SIGTERM")
        # The boot empties /tmp.
        booted = "systemctl is-active multi-user.target"
        wait_until("the boot", 120, lambda: host.sh(booted, check=False) == "active", 1)
        host.run(INSTALL)
        host.write("/srv/shop/shop/tasks.py", TASKS)
        cls.remove_later("rmi", cls.image)
        changes = ["WORKDIR /srv/shop", f"ENV PATH={PROGRAMS}:/usr/bin"]
        run("docker", "commit", *[f"--change={one}" for one in changes], host.name, cls.image)
        host.run(f"systemd-run {PROGRAMS}/bessemer dev --nodes 1 --dir /cluster")
        read = "cat /cluster/cluster.json 2> /dev/null"
        cluster = json.loads(wait_until("a cluster", 120, lambda: host.sh(read, check=False), 1))
        cls.variables = (
            f"BESSEMER_URL={cluster['nodes'][0]['http']}\n"
            f"BESSEMER_PROJECT={cluster['project_id']}\n"
            f"BESSEMER_TOKEN={cluster['worker_token']}\n"
        )

    def task(self, words: str) -> str:
        return self.host.sh(f"{PROGRAMS}/bessemer task {words} --dir /cluster 2> /dev/null")

    def start_task(self) -> str:
        task = self.task("submit until_draining")
        wait_until("it runs", 60, lambda: self.state(task) == ("running", 1), 0.5)
        return task

    def state(self, task: str) -> tuple[str, int]:
        found = json.loads(self.task(f"info {task} --json"))
        return found["state"], len(found["attempts"])

    def wait_for_rerun(self, task: str) -> None:
        """The shortest grace is a minute, so only the restarted worker can cause this so soon."""
        wait_within("it runs again", 60, lambda: self.state(task)[1] == 2, 0.5)

    def test_the_unit_becomes_ready_survives_a_kill_and_drains(self) -> None:
        unit = blocks(PAGE, "## systemd", "ini")[0]
        self.host.write("/etc/systemd/system/shop-worker.service", unit)
        variables = self.variables + "BESSEMER_OPS_LISTEN=127.0.0.1:9090\n"
        self.host.write("/etc/shop/worker.env", variables)
        self.host.run("systemctl enable --now shop-worker")
        self.assertIn(" is ready", self.host.sh("systemctl show -P StatusText shop-worker"))
        task = self.start_task()
        self.host.run("systemctl kill --kill-whom=main --signal=KILL shop-worker")
        self.wait_for_rerun(task)
        self.host.run("systemctl stop shop-worker")
        self.assertEqual(self.state(task), ("complete", 2))
        self.assertEqual(self.host.sh("systemctl show -P Result shop-worker"), "success")

    def test_the_service_becomes_healthy_reaps_orphans_survives_a_kill_and_drains(self) -> None:
        directory = self.enterContext(temporary_directory())
        network = f"    network_mode: container:{self.host.name}\n"
        service = blocks(PAGE, "## Docker Compose", "yaml")[0]
        (directory / "compose.yaml").write_text(service + network)
        (directory / "worker.env").write_text(self.variables)
        names = {"APP_IMAGE": self.image, "COMPOSE_PROJECT_NAME": support.unique("worker")}
        prelude, env = compose_prelude(), support.own_environment() | names

        def compose(words: str) -> str:
            script = f"{prelude}docker compose {words}"
            return run("bash", "-c", script, cwd=directory, env=env).stdout

        self.addCleanup(compose, "down --volumes")
        compose("up --wait")
        orphan = compose("exec -T worker sh -c 'sleep 1 & echo $!'").strip()
        wait_until(
            "no zombie", 60, lambda: orphan not in compose("exec -T worker ls /proc").split()
        )
        task = self.start_task()
        compose("kill")
        compose("start")
        self.wait_for_rerun(task)
        compose("stop")
        self.assertEqual(self.state(task), ("complete", 2))
        self.assertIn("Exited (0)", compose("ps --all"))
