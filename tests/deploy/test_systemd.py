"""The units under a booted systemd, set up by the text of the manual.

Each machine is a container on an internal network. It has CAP_SYS_ADMIN for the units' sandbox and
the tasks' namespaces, but a read-only /sys and /proc/sys, and only its own cgroups.
"""

import pathlib
import re
import tempfile
import unittest

import package_support as support
from package_support import ROOT, blocks, package, run, wait_until

README = "deploy/systemd/README.md"
ADD_OPERATOR = """
useradd --create-home --shell /bin/bash operator --gid users
echo 'operator ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/operator
install -d -o operator /home/operator/.ssh
"""
INSTALL_BY_HAND = """
cd; tar -C /usr/local -x --strip-components=1 -f /packages/*.tar.gz --wildcards '*/bin/bessemer'
bessemer cluster init $(hostname) --no-tasks --install-dir /etc/keys
cp -a bessemer-cluster/node-1 /etc/keys; mv /etc/keys/bessemer.toml /etc
cat > /etc/systemd/system/bessemer.service <<END
[Service]
ExecStart=/usr/local/bin/bessemer node --config /etc/bessemer.toml
[Install]
WantedBy=multi-user.target
END
systemctl daemon-reload; systemctl enable --now bessemer
"""
ADD_SHARED_NAME = """
for number in 1 2 3; do
  echo "$(getent ahostsv4 mq$number.example.com | cut -d ' ' -f 1 | uniq) mq.example.com"
done >> /etc/hosts
"""
CONNECT = "cd; source connection\n"


class Validated(unittest.TestCase):
    def test_systemd_accepts_the_units_and_the_node_is_confined(self):
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        run("dpkg-deb", "--extract", package("*.deb"), directory)
        units = sorted(directory.glob("lib/systemd/system/*.service"))
        self.assertEqual(len(units), 4)
        for unit in units:
            unit.write_text(unit.read_text().replace("=/usr/bin/", f"={directory}/usr/bin/"))
        verify = ["systemd-analyze", "verify", "--man=no", "--recursive-errors=no"]
        self.assertEqual(run(*verify, *units).stdout, "")
        node = directory / "lib/systemd/system/bessemer.service"
        run("systemd-analyze", "security", "--offline=yes", "--threshold=25", node)
        node.write_text(node.read_text() + (ROOT / "deploy/systemd/root.conf").read_text())
        self.assertEqual(run(*verify, node).stdout, "")


class Booted(support.DockerTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.image, cls.network = cls.debian_image(), support.unique("network")
        cls.remove_later("network", "rm", cls.network)
        run("docker", "network", "create", "--internal", cls.network)
        cls.nodes = [cls.boot(f"mq{number}.example.com") for number in (1, 2, 3)]
        cls.workstation = cls.boot("workstation")
        cls.workstation.run("apt-get install --yes /packages/*.deb")
        cls.workstation.run(ADD_SHARED_NAME)
        key = cls.operator(
            "cd; cp /packages/*.deb .; echo StrictHostKeyChecking accept-new > .ssh/config\n"
            "ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/id_ed25519.pub"
        )
        for node in cls.nodes:
            node.write("/home/operator/.ssh/authorized_keys", key + "\n")
        steps = blocks("docs/cluster/setup.md", "## Three machines in ten minutes")
        save = "export -p | grep BESSEMER_ > connection"
        cls.quick_start = cls.operator("\n".join(["cd; USER=operator", *steps, save]))

    @classmethod
    def boot(cls, host):
        machine = cls.start_systemd(cls.image, cls.network, host)
        cls.wait_active(machine, "ssh")
        machine.run(ADD_OPERATOR)
        return machine

    @staticmethod
    def wait_active(machine, unit):
        def is_active():
            return machine.run(f"systemctl is-active {unit}", check=False).returncode == 0

        wait_until(f"{unit} is active", 180, is_active, pause_s=0.5)

    @classmethod
    def operator(cls, script):
        return cls.workstation.sh(script, user="operator")

    def show(self, machine, name, unit="bessemer"):
        return machine.sh(f"systemctl show --value --property {name} {unit}")

    def wait_healthy(self):
        def is_healthy():
            status = self.operator(CONNECT + "bessemer cluster status || true")
            return len(re.findall(r"^\d.*\bhealthy\b", status, re.MULTILINE)) == 3

        wait_until("three healthy members", 120, is_healthy, pause_s=0.5)

    def test_the_quick_start_gives_a_secure_cluster(self):
        self.assertIn("hello from nobody", self.quick_start)
        self.wait_healthy()
        for node in self.nodes:
            self.assertEqual(self.show(node, "StatusText"), "listening on 0.0.0.0:8080")
            self.assertEqual(node.sh("stat -c '%U %a' /etc/bessemer"), "root 700")
            log = node.sh("journalctl --unit bessemer")
            self.assertIn("serving", log)
            self.assertNotRegex(log, "clear text|cannot create cgroups|Unknown key")

    def test_the_quick_start_keeps_the_operator_token(self):
        self.assertEqual(self.operator("stat -c %a ~/operator.token"), "600")
        self.operator(CONNECT + 'test "$BESSEMER_TOKEN" = "$(cat operator.token)"')

    def test_the_installation_step_can_be_repeated(self):
        generate, install, *_ = blocks("docs/cluster/setup.md", "## Three machines in ten minutes")
        # As in a terminal, a failed command does not end the loop.
        output = self.operator("\n".join(["cd; set +e", generate.splitlines()[0], install]))
        self.assertEqual(len(re.findall("mkdir: .*File exists", output)), 3, output)
        self.assertNotIn("ln:", output)
        self.wait_healthy()

    def test_a_hand_installed_node_moves_to_the_package(self):
        machine = self.boot("by-hand")
        machine.run(INSTALL_BY_HAND)
        client = (
            "export BESSEMER_URL=https://localhost:8080 BESSEMER_CA_FILE=/etc/keys/ca.pem\n"
            "export BESSEMER_TOKEN=$(cat /etc/keys/admin.token)\n"
        )
        status = client + "bessemer cluster status"
        wait_until("the node", 120, lambda: machine.run(status, check=False).returncode == 0, 0.5)
        machine.run(client + "bessemer project create kept-project")
        (steps,) = blocks("docs/start/install.md", "## From a hand-installed binary")
        output = machine.sh("cd /packages\n" + steps)
        for old in ("/etc/systemd/system/bessemer.service", "/usr/local/bin/bessemer"):
            self.assertIn(f"{old} overrides", output)
        self.assertIn("path=/usr/bin/bessemer", self.show(machine, "ExecStart"))
        self.assertIn("kept-project", machine.sh(client + "bessemer project list"))

    def test_a_reload_keeps_the_process_and_shows_a_failure(self):
        node, config = self.nodes[0], "/etc/bessemer/bessemer.toml"
        pid = self.show(node, "MainPID")
        node.run(f"echo 'no_such_key = 1' >> {config}; systemctl reload bessemer")
        wait_until("a failed reload", 60, lambda: "failed" in self.show(node, "StatusText"))
        node.run(f"sed -i /no_such_key/d {config}; systemctl reload bessemer")
        wait_until("a good reload", 60, lambda: "failed" not in self.show(node, "StatusText"))
        self.assertEqual(self.show(node, "MainPID"), pid)

    def test_a_node_returns_after_any_number_of_failures(self):
        node = self.nodes[1]
        node.write(
            "/etc/systemd/system/bessemer.service.d/fast.conf", "[Service]\nRestartSec=100ms\n"
        )
        node.run("systemctl daemon-reload; mv /etc/bessemer/node.key /root")
        self.assertNotEqual(node.run("systemctl restart bessemer", check=False).returncode, 0)
        wait_until("20 restarts", 120, lambda: int(self.show(node, "NRestarts")) >= 20, 0.5)
        node.run("mv /root/node.key /etc/bessemer")
        self.wait_active(node, "bessemer")
        self.wait_healthy()

    def test_a_node_returns_after_a_reboot(self):
        run("docker", "restart", "--time=60", self.nodes[2].name)
        self.wait_active(self.nodes[2], "bessemer")
        self.wait_healthy()

    def test_a_package_upgrade_does_not_restart_the_node(self):
        node = self.nodes[0]
        pid = self.show(node, "MainPID")
        self.assertIn("not restarted", node.sh("dpkg --install /packages/*.deb"))
        self.assertEqual(self.show(node, "MainPID"), pid)
        node.run("systemctl stop bessemer")
        self.assertEqual(self.show(node, "Result"), "success")
        node.run("systemctl start bessemer")
        self.wait_healthy()

    def test_a_runner_runs_isolated_tasks(self):
        machine = self.workstation
        (config,) = blocks(README, "## Runner", "toml")
        machine.run("mkdir /etc/bessemer; cp ~operator/bessemer-cluster/ca.pem /etc/bessemer")
        machine.write("/etc/bessemer/runner.toml", config)
        machine.write("/etc/bessemer/bessemer.env", "BESSEMER_POOLS=dedicated\n")
        machine.write("/etc/bessemer/runner.token", "a-token-that-no-node-knows")
        start = "systemctl enable --now bessemer-runner"
        self.assertNotEqual(machine.run(start, check=False).returncode, 0)
        token = self.operator(CONNECT + "bessemer pool token dedicated 2> /dev/null")
        machine.write("/etc/bessemer/runner.token", token)
        self.wait_active(machine, "bessemer-runner")
        task = "bessemer task submit hello world --pool dedicated --follow"
        self.assertIn("hello from nobody", self.operator(CONNECT + task))
        machine.run("systemctl stop bessemer-runner")
        self.assertEqual(self.show(machine, "Result", "bessemer-runner"), "success")

    def run_single_node(self, machine):
        """Starts a node without tasks and without root, and posts a message to it."""
        machine.run("cd; bessemer cluster init $(hostname) --no-tasks")
        machine.run("cp -a ~/bessemer-cluster/node-1 /etc/bessemer")
        machine.run("install -m 600 /dev/null /etc/bessemer/bessemer.env")
        machine.run(blocks(README, "## Node")[1] + "systemctl enable --now bessemer")
        owners = machine.sh("cd /etc/bessemer; stat -c '%U %a' . bessemer.env ca.pem")
        self.assertEqual(owners.splitlines(), ["root 750", "root 600", "root 644"])
        status = machine.sh(f"cat /proc/{self.show(machine, 'MainPID')}/status")
        self.assertRegex(status, rf"Uid:\s+{machine.sh('id -u bessemer')}\s")
        self.assertRegex(status, r"CapBnd:\s+0+\n")
        reserved = machine.sh(
            "export BESSEMER_URL=https://localhost:8080 BESSEMER_CA_FILE=/etc/bessemer/ca.pem\n"
            "export BESSEMER_TOKEN=$(cat /etc/bessemer/admin.token)\n"
            "export BESSEMER_PROJECT=$(bessemer project create shop)\n"
            "bessemer queue post mail a-message; bessemer queue reserve mail"
        )
        self.assertIn("a-message", reserved)

    def test_a_node_without_root_and_a_purge_that_keeps_its_data(self):
        machine = self.boot("single")
        machine.run("apt-get install --yes /packages/*.deb")
        self.run_single_node(machine)
        self.assertIn("Kept /var/lib/bessemer", machine.sh("apt-get purge --yes bessemer"))
        self.assertEqual(self.show(machine, "MainPID"), "0")
        machine.run("test -s /etc/bessemer/encryption.key; test -d /var/lib/bessemer/state")

    def test_the_units_of_the_tarball(self):
        machine = self.boot("tarball")
        machine.run("cd /packages\n" + blocks("docs/start/install.md", "## Tarball")[0])
        machine.run(blocks(README, "## Without the Debian package")[0])
        self.run_single_node(machine)
        machine.run("echo 'task_user = \"nobody\"' >> /etc/bessemer/bessemer.toml")
        machine.run("sed -i /runner_slots/d /etc/bessemer/bessemer.toml")
        self.assertNotEqual(machine.run("systemctl restart bessemer", check=False).returncode, 0)
        wait_until("the remedy", 60, lambda: "root.conf" in machine.sh("journalctl -u bessemer"))
        machine.run(blocks(README, "## Node")[0].replace("/usr/share", "/usr/local/share"))
        self.wait_active(machine, "bessemer")
