"""deploy/compose by the text of its README, and what a misconfigured container is told."""

import pathlib
import shlex
import shutil
import ssl
import tempfile
import unittest

import package_support as support
from package_support import ROOT, blocks, request, run, wait_until

README = "deploy/compose/README.md"
ENGINE = "--volume=/var/run/docker.sock:/var/run/docker.sock"
MEMORY_HOG = "x=x; while :; do x=$x$x; done"
CALLS_THE_API = "bessemer queue post from-task posted-by-a-task; id -u; ls /var/run/docker.sock"


def compose_prelude():
    """Shell code after which `docker compose` works, also if Compose is a separate program."""
    if run("docker", "compose", "version", check=False).returncode == 0:
        return ""
    if shutil.which("docker-compose"):
        if not run("docker-compose", "version", "--short").stdout.startswith("1."):
            return 'docker() { shift; docker-compose "$@"; }\n'
    raise unittest.SkipTest("Compose 2.15 or later is missing")


class Compose(support.DockerTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.prelude, image = compose_prelude(), cls.bessemer_image()
        cls.directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        shutil.copy(ROOT / "deploy/compose/compose.yaml", cls.directory)
        cls.port, cls.state = support.free_ports(3), cls.directory / "state"
        cls.environment = support.own_environment() | {
            "COMPOSE_PROJECT_NAME": support.unique("compose"),
            "CLUSTER_DIR": str(cls.state),
            "NODE_IMAGE": image,
            **{f"NODE{n + 1}_LISTEN": f"127.0.0.1:{cls.port + n}" for n in range(3)},
        }
        cls.addClassCleanup(cls.sh, "docker compose down")
        steps = blocks(README, "# Docker Compose")
        cls.output = cls.sh("\n".join([*steps, 'echo "$BESSEMER_PROJECT" > project']))
        cls.environment["BESSEMER_PROJECT"] = (cls.directory / "project").read_text().strip()
        cls.prelude += steps[1].splitlines()[0] + "\n"

    @classmethod
    def sh(cls, script, check=True):
        command = ["bash", "-euo", "pipefail", "-c", cls.prelude + script]
        return run(*command, cwd=cls.directory, env=cls.environment, check=check).stdout

    def task(self, name, script, options=""):
        (self.directory / f"{name}.sh").write_text(script)
        self.sh(f"bessemer code upload {name} {name}.sh {options}")
        return self.sh(f"bessemer task submit {name} x --follow", check=False)

    def call(self, node, token):
        trust = ssl.create_default_context(cafile=self.directory / "ca.pem")
        path = f"/v1/projects/{self.environment['BESSEMER_PROJECT']}/queues/mail"
        return request(f"https://localhost:{self.port + node}", "GET", path, token, trust=trust)

    def test_the_readme_runs_a_task_and_the_host_needs_tls_and_a_token(self):
        self.assertIn("hello, world", self.output)
        token = (self.directory / "app.token").read_text().strip()
        for node in range(3):
            self.assertEqual(self.call(node, token).status, 200)
            self.assertEqual(self.call(node, "a-token-of-nobody").status, 401)
        self.assertNotIn("ca.key", self.sh("docker compose exec -T node1 ls /etc/bessemer"))
        admin_token = (self.state / "cluster/admin.token").read_text().strip()
        self.assertNotIn(admin_token, self.sh("docker compose logs"))

    def test_a_task_reaches_the_api_but_not_the_engine(self):
        output = self.task("caller", CALLS_THE_API, "--allow post:from-task")
        self.assertIn("65532\n", output)
        self.assertIn("No such file", output)
        self.assertIn("posted-by-a-task", self.sh("bessemer queue reserve from-task"))

    def test_a_task_over_its_memory_limit_is_told_so(self):
        self.sh("bessemer pool set default --memory-mib 64")
        self.addCleanup(self.sh, "bessemer pool unset default")
        self.assertRegex(self.task("hog", MEMORY_HOG), "(?i)memory limit|limit.* memory")

    def test_the_cluster_survives_a_node_and_keeps_its_data_and_keys(self):
        self.sh("bessemer queue post kept a-kept-message; docker compose kill node1")
        self.assertIn("hello, two", self.sh("bessemer task submit hello two --follow"))
        self.sh("docker compose up --detach --wait; docker compose down")
        cluster = (self.state / "cluster/inventory.toml").read_text().split('"')[1]
        label = f"--filter=label=bessemer.cluster={cluster}"
        self.assertEqual(run("docker", "ps", "--all", "--quiet", label).stdout, "")
        self.sh("docker compose up --detach --wait")
        self.assertIn("a-kept-message", self.sh("bessemer queue reserve kept"))

    def test_certificates_are_renewed_while_the_nodes_run(self):
        def served():
            return ssl.get_server_certificate(("127.0.0.1", self.port))

        before = served()
        rows = (ROOT / README).read_text().splitlines()
        self.sh(next(row for row in rows if row.startswith("| renew")).split("`")[1])
        wait_until("a new certificate", 60, lambda: served() != before, pause_s=0.5)


class Refusals(support.DockerTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.image = cls.bessemer_image()

    def test_each_missing_setting_is_named_before_any_data_is_written(self):
        data = self.enterContext(tempfile.TemporaryDirectory())
        same, other = f"--volume={data}:{data}", f"--volume={data}:/data"
        runner = "runner --nodes localhost:1 --token-file /etc/hostname"
        cases = [
            ([same], data, ["pid: host"]),
            (["--pid=host", other], "/data", ["same path"]),
            (["--pid=host"], data, ["same path"]),
            ([other], "/data", ["pid: host", "same path"]),
        ]
        for program in ["node --node-id 1", runner]:
            for options, directory, expected in cases:
                with self.subTest(program=program, options=options):
                    command = f"{program} --data-dir {directory}"
                    command += " --container-engine /var/run/docker.sock"
                    options = ["--user=0", "--network=none", ENGINE, *options]
                    name = self.start(*options, self.image, *shlex.split(command)).name
                    self.assertEqual(run("docker", "wait", name, timeout=60).stdout, "2\n")
                    log = run("docker", "logs", name).stdout
                    named = [text for text in ["pid: host", "same path"] if text in log]
                    self.assertEqual(named, expected, log)
                    self.assertEqual(list(pathlib.Path(data).iterdir()), [])

    def test_a_node_without_slots_needs_neither_setting(self):
        command = "node --node-id 1 --data-dir /var/lib/bessemer --runner-slots 0"
        command += " --container-engine /var/run/docker.sock"
        name = self.start("--user=0", "--network=none", ENGINE, self.image, *command.split()).name
        wait_until("it serves", 60, lambda: "serving" in run("docker", "logs", name).stdout, 0.5)
