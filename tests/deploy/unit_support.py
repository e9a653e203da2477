"""Machines that run the packaged units, and the tests of tasks that both cgroup versions share."""

import json
import time

import package_support as support
from package_support import blocks, wait_until

HOST_PACKAGES = (
    f"{support.DEBIAN_PACKAGES},systemd-sysv,udev,linux-image-cloud-amd64,apparmor,docker.io,"
    "nftables,iproute2,curl,busybox-static"
)
WAIT_S = 600
# Docker would fall back to public resolvers.
DOCKER_SETTINGS = '{"dns": ["127.0.0.1"]}'
BUILD_IMAGE = """
mkdir -p /root/image/{bin,etc,tmp}; cp /bin/busybox /root/image/bin
chroot /root/image /bin/busybox --install -s /bin
tar -C /root/image -c . | docker import --change 'ENV PATH=/bin' - bessemer/sh
"""
CONNECT = """
export BESSEMER_URL=https://localhost:8080 BESSEMER_CA_FILE=/etc/bessemer/ca.pem
export BESSEMER_TOKEN=$(cat /etc/bessemer/admin.token) BESSEMER_PROJECT=shop
"""
# Runs until the test ends it.
HOLD = "sleep 86399"
# Both workers run their payload as a script.
WORKER = 'sh "$PAYLOAD_FILE"\n'
HANDLER = r"""#!/bin/sh
api=http://$AWS_LAMBDA_RUNTIME_API/2018-06-01/runtime/invocation
while busybox wget -S -O /tmp/event "$api/next" 2> /tmp/headers; do
  id=$(grep -i request-id: /tmp/headers | sed 's/.*: //')
  echo "call $((calls += 1))"
  sh -c "$(tr -d '"' < /tmp/event)"
  busybox wget -q -O /dev/null --post-data '{}' "$api/$id/response"
done
"""
RUNNER_CONFIG = """
nodes = ["https://localhost:8080"]
ca_file = "/etc/bessemer/ca.pem"
token_file = "/etc/bessemer/runner.token"
data_dir = "/var/lib/bessemer-runner"
pools = ["dedicated"]
slots = 4
task_user = "nobody"
"""
POOLS = {"bessemer": "default", "bessemer-runner": "dedicated"}
CONTAINERS = {"container_engine": "/var/run/docker.sock", "task_user": ""}
# With cgroup v1, systemd may keep a stopped unit's empty cgroup if its last process ended later.
LEFT = """
pgrep --list-full --full 'shi[m] (guard|init)|^sleep (86399|infinity)' || true
find /sys/fs/cgroup -type d -name 'bessemer*' \\
  ! -name bessemer.service ! -name bessemer-runner.service 2> /dev/null || true
systemctl list-units --no-legend 'bessemer*'
docker ps --all --format '{{.Names}} {{.Status}}'
docker network ls --quiet --filter type=custom
grep '/var/lib/bessemer[^ ]*/' /proc/1/mounts || true
"""


def host_archive():
    """Debian with a kernel and Docker."""
    return support.debian_archive(HOST_PACKAGES, name="host")


def wait(what, check):
    """Polls seldom on a slow machine, where the checks would starve tasks of CPU."""

    def paced():
        began = time.monotonic()
        result = check()
        if not result:
            time.sleep(min(4 * (time.monotonic() - began), 20))
        return result

    return wait_until(what, WAIT_S, paced, pause_s=1)


class Host:
    """An operator's view of a machine with a packaged node."""

    def __init__(self, machine):
        self.run, self.sh, self.write = machine.run, machine.sh, machine.write

    def wait_for(self, script):
        wait(script, lambda: self.run(script, check=False).returncode == 0)

    def install(self):
        self.run("systemctl start docker; dpkg --install /packages/*.deb" + BUILD_IMAGE)
        self.run(blocks("deploy/systemd/README.md", "## Node")[0].replace("sudo ", ""))

    def configure(self, **keys):
        """Replaces the variables that both units read."""
        keys["container_images"] = "sh=bessemer/sh,=bessemer/sh"
        lines = (f"BESSEMER_{key.upper()}={value}\n" for key, value in keys.items())
        self.write("/etc/bessemer/bessemer.env", "".join(lines))

    def cli(self, words, **options):
        return self.sh(f"{CONNECT}bessemer {words}", **options)

    def wait_ready(self):
        self.wait_for("curl --fail --silent --max-time 30 http://127.0.0.1:9080/readyz")

    def create_project(self, lease_ms):
        self.wait_ready()
        self.cli("project create shop")
        self.cli(f"cluster settings --lease-ms {lease_ms}")
        # A package of up to 32 KiB would get no overlay.
        self.run("mkdir /root/code; head -c 100000 /dev/urandom > /root/code/padding")
        self.write("/root/code/worker.sh", WORKER)
        self.write("/root/code/handler.sh", HANDLER)
        self.cli("code upload worker /root/code --command 'sh worker.sh'")
        self.cli("code upload handler /root/code --command 'sh handler.sh' --warm")

    def submit(self, script, code="worker", pool="default"):
        return self.cli(f"task submit {code} --pool {pool} '{script}' 2> /dev/null")

    def task(self, task):
        return json.loads(self.cli(f"task info {task} --json"))

    def ended(self, task):
        """The task and its log."""
        log = self.cli(f"task logs {task} --follow", check=False)
        return self.task(task), log

    def holding(self):
        return self.sh(f"pgrep --full --exact '{HOLD}'", check=False).split()

    def wait_holding(self, count):
        return wait(f"{count} held tasks", lambda: len(ids := self.holding()) == count and ids)

    def release(self):
        if ids := self.holding():
            self.run(f"kill {' '.join(ids)}")

    def show(self, unit, name):
        return self.sh(f"systemctl show --value --property {name} {unit}")

    def crash(self, unit):
        pid = self.show(unit, "MainPID")
        assert pid != "0", f"{unit} is not running"
        self.run(f"kill -9 {pid}")
        wait(f"a new process of {unit}", lambda: self.show(unit, "MainPID") not in ("0", pid))
        self.wait_for(f"systemctl is-active {unit}")

    def print_journal(self):
        """pytest shows it if the test has failed."""
        print(self.sh("journalctl --lines 120 --unit 'bessemer*'", check=False))


class TasksUnderUnits:
    """Tests of one machine with a node and a dedicated runner."""

    @classmethod
    def set_up_host(cls, machine):
        host = cls.host = Host(machine)
        host.install()
        paths = "--install-dir /etc/bessemer --data-dir /var/lib/bessemer"
        host.run(f"cd; bessemer cluster init localhost {paths}")
        host.run("cp -a ~/bessemer-cluster/node-1 /etc/bessemer")
        host.run("sed -i '/^drain_delay_ms/d; $a drain_delay_ms = 0' /etc/bessemer/bessemer.toml")
        host.run("systemctl enable --now bessemer")
        # An emulated machine needs more than the default lease for a restart.
        host.create_project(lease_ms=WAIT_S * 1000)
        host.write("/etc/bessemer/runner.toml", RUNNER_CONFIG)
        host.cli("pool token dedicated > /etc/bessemer/runner.token")
        host.run("systemctl enable bessemer-runner; systemctl stop bessemer")

    def start_units(self, **keys):
        self.addCleanup(self.stop_units)
        self.addCleanup(self.host.print_journal)
        self.host.configure(handler_start_ms_max=WAIT_S * 1000, **keys)
        self.host.run("systemctl start bessemer; systemctl start bessemer-runner")
        self.host.wait_ready()

    def stop_units(self):
        self.host.run("systemctl stop bessemer-runner; systemctl stop bessemer")

    def assert_nothing_is_left(self):
        try:
            wait_until("a clean machine", 180, lambda: not self.host.sh(LEFT), pause_s=1)
        finally:
            print(self.host.sh(LEFT))

    def hold(self, codes=("worker",)):
        """Starts tasks under both units that read their package once they are released."""
        script = f"{HOLD}; wc -c padding"
        tasks = [self.host.submit(script, code, pool) for code in codes for pool in POOLS.values()]
        self.addCleanup(self.cancel, tasks)
        self.host.wait_holding(len(tasks))
        return tasks

    def assert_complete(self, tasks, attempts):
        self.host.wait_holding(len(tasks))
        self.host.release()
        for task, log in map(self.host.ended, tasks):
            self.assertEqual((task["state"], len(task["attempts"])), ("complete", attempts), task)
            self.assertIn("100000 padding", log)
        tasks.clear()

    def cancel(self, tasks):
        """Keeps the tasks of a failed test out of the next one."""
        for task in tasks:
            self.host.run("systemctl start bessemer")
            self.host.cli(f"task cancel {task}", check=False)

    def check_survival(self, **keys):
        host = self.host
        self.start_units(tasks_on_stop="keep", task_memory_bytes_max=64 << 20, **keys)
        tasks, processes = self.hold(["worker", "handler"]), host.holding()
        for process in processes:
            self.assertEqual(host.sh(f"stat -f -c %T /proc/{process}/cwd/"), "overlayfs")
        for unit in POOLS:
            host.crash(unit)
            self.assertEqual(host.holding(), processes, f"after kill -9 of {unit}")
            host.run(f"systemctl daemon-reload; systemctl restart {unit}; systemctl reload {unit}")
            self.assertEqual(host.holding(), processes, f"after a restart of {unit}")
            host.wait_ready()
        self.assert_complete(tasks, attempts=1)
        for pool in POOLS.values():
            task, _ = host.ended(
                host.submit("dd if=/dev/zero of=/dev/null bs=200M count=1", pool=pool)
            )
            self.assertIn("task_memory_bytes_max", task["message"])
        for call in (1, 2):
            self.assertIn(f"call {call}", host.ended(host.submit("id", "handler"))[1])
        self.stop_units()
        self.assert_nothing_is_left()

    def test_processes_survive_a_crash_and_a_restart(self):
        self.check_survival()

    def test_containers_survive_a_crash_and_a_restart(self):
        self.check_survival(**CONTAINERS)

    def check_stop(self, **keys):
        self.start_units(**keys)
        tasks = self.hold()
        self.stop_units()
        self.assert_nothing_is_left()
        self.start_units(**keys)
        self.assert_complete(tasks, attempts=2)

    def test_a_stop_leaves_nothing_of_kept_processes(self):
        self.check_stop(tasks_on_stop="keep")

    def test_a_stop_leaves_nothing_of_kept_containers(self):
        self.check_stop(tasks_on_stop="keep", **CONTAINERS)

    def test_tasks_do_not_escape_the_limits_of_a_unit(self):
        limit = "systemctl set-property --runtime bessemer-runner MemoryMax="
        self.addCleanup(self.host.run, f"{limit}infinity")
        self.host.run(f"{limit}2G")
        self.start_units()
        for unit, expected in [("bessemer", "bessemer-tasks"), ("bessemer-runner",) * 2]:
            script = "grep :memory: /proc/self/cgroup || cat /proc/self/cgroup"
            _, log = self.host.ended(self.host.submit(script, pool=POOLS[unit]))
            self.assertIn(f"/{expected}.service/", log)
        self.host.wait_for("journalctl --unit bessemer-runner | grep 'escape MemoryMax of'")

    def test_an_idle_runner_is_not_restarted(self):
        self.start_units()
        self.addCleanup(self.host.write, "/etc/bessemer/runner.toml", RUNNER_CONFIG)
        self.host.write("/etc/bessemer/runner.toml", RUNNER_CONFIG + "idle_exit_ms = 5000\n")
        self.host.run("systemctl restart bessemer-runner")
        for unit in ("bessemer-runner", "bessemer-runner-tasks"):
            self.host.wait_for(f'[ "$(systemctl is-active {unit})" = inactive ]')
