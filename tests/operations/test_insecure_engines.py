"""`insecure_container_engine`, on a private Docker daemon that reports itself as other engines."""

import pathlib

import pytest

from fake_engine import FakeEngine
from testkit import ClusterTest, bessemer, engine, temporary_directory, wait_until

ALLOW = {"BESSEMER_INSECURE_CONTAINER_ENGINE": "true"}
PODMAN = {"/version": {"Components": [{"Name": "Podman Engine", "Version": "4.3.1"}]}}


def security_option(name: str) -> dict:
    return {"/info": {"SecurityOptions": [f"name={name}"]}}


@pytest.mark.nightly("long-docker")
@pytest.mark.docker
class InsecureEngines(ClusterTest):
    @classmethod
    def setUpClass(cls) -> None:
        cls.engine = cls.enterClassContext(engine.engine_or_skip())

    def setUp(self) -> None:
        socket = self.enterContext(temporary_directory()) / "engine"
        self.proxy = FakeEngine(socket, self.engine.socket)
        self.addCleanup(self.proxy.close)

    def uid_of_task(self, pool: str = "default") -> str:
        self.create_project()
        upload = ["code", "upload", "id", "--image", engine.IMAGE, "--command", "id -u"]
        self.cli(*upload, "--project=p", status=0)
        submit = ["task", "submit", "id", "--pool", pool, "--follow"]
        return self.cli(*submit, "--project=p", status=0).stdout.strip()

    def check_node(self, amendments: dict, loss: str, uid: str = "65533") -> None:
        self.proxy.amendments = amendments
        [node] = self.create_nodes(1, container_engine=str(self.proxy.path), runner_slots=1)
        doctor = ["doctor", "--config", node.write_config()]
        self.assertIn("insecure_container_engine = true", bessemer(*doctor, status=None).stdout)
        node.config["insecure_container_engine"] = True
        node.start()
        self.addCleanup(node.stop)
        self.wait_ready()
        self.assertEqual(self.uid_of_task(), uid)
        self.assertRegex(node.log(), f"WARN.*{loss}")
        self.assertRegex(self.cli("doctor").stdout, f"insecure_container_engine allows.*{loss}")

    def test_podman(self) -> None:
        self.check_node(PODMAN, "projects can reach each other")

    @pytest.mark.slow
    def test_rootless(self) -> None:
        self.check_node(security_option("rootless"), "the runner's user on the host", uid="0")

    def test_userns_remap(self) -> None:
        self.check_node(security_option("userns"), "without a user namespace")
        self.assertEqual({host.get("UsernsMode") for host in self.proxy.host_configs}, {"host"})

    def test_selinux(self) -> None:
        mode = pathlib.Path("/sys/fs/selinux/enforce")
        if mode.exists() and mode.read_text() == "0":
            self.skipTest("SELinux is permissive on this machine")
        self.check_node(security_option("selinux"), "without SELinux confinement")
        options = {tuple(host["SecurityOpt"]) for host in self.proxy.host_configs}
        self.assertEqual(options, {("no-new-privileges", "label=disable")})

    def test_docker_desktop(self) -> None:
        self.check_node({"/info": {"OperatingSystem": "Docker Desktop"}}, "escape the disk limit")

    def test_a_dedicated_runner(self) -> None:
        self.proxy.amendments = PODMAN
        [node] = self.start_cluster(1, runner_slots=0)
        token = self.directory / "token"
        token.write_text(self.cli("pool", "token", "own", status=0).stdout)
        paths = {"token_file": token, "dir": self.directory / "runner"}
        flags = {"nodes": node.http, "pools": "own", "container_engine": self.proxy.path}
        self.spawn_runner(ALLOW, **flags, **paths)
        log = self.directory / "runner.log"
        wait_until("the warning", 30, lambda: "projects can reach each other" in log.read_text())
        self.assertEqual(self.uid_of_task("own"), "65533")

    @pytest.mark.slow
    def test_it_allows_neither_missing_cgroups_nor_an_egress_firewall(self) -> None:
        self.proxy.amendments = {"/info": {"CgroupDriver": "none"}}
        [node] = self.create_nodes(1, container_engine=str(self.proxy.path))
        doctor = bessemer("doctor", "--config", node.write_config(), env=ALLOW, status=None)
        self.assertIn("no cgroup support", doctor.stdout)
        node.config["egress_subnet"] = "10.200.0.0/16"
        checked = bessemer("config", "check", "--config", node.write_config(), env=ALLOW, status=2)
        self.assertIn("egress rules cannot be enforced", checked.stderr)
