"""The Debian package in a virtual machine with Debian's kernel, systemd, cgroup v2 and Docker.

QEMU emulates it, so KVM is not needed. Its only connection is SSH from this machine's loopback.
"""

import os
import pathlib
import shlex
import shutil
import subprocess
import tempfile
import unittest

from package_support import free_ports, package, run
from unit_support import (
    CONTAINERS,
    DOCKER_SETTINGS,
    POOLS,
    WAIT_S,
    TasksUnderUnits,
    host_archive,
    wait,
)

FILES = {
    "etc/docker/daemon.json": DOCKER_SETTINGS,
    "etc/hostname": "vm\n",
    "etc/hosts": "127.0.0.1 localhost vm\n",
    "etc/resolv.conf": "",
    "etc/systemd/network/eth0.network": "[Match]\nName=eth0\n[Network]\nAddress=10.0.2.15/24\n",
    "etc/ssh/sshd_config.d/test.conf": "UsePAM no\n",
}
KERNEL_OPTIONS = (
    "root=/dev/vda rw console=ttyS0 quiet net.ifnames=0 mitigations=off no_timer_check "
    f"systemd.wants=systemd-networkd.service systemd.default_timeout_start_sec={WAIT_S} "
    "systemd.mask=timers.target systemd.mask=getty.target"
)
OWN_CGROUP = "cd /sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup)"
MANY_PROCESSES = "for n in $(seq 60); do sleep 600 & done; wait"


class VirtualMachine:
    def __init__(self, directory):
        self.directory, self.port = directory, free_ports(1)

    def __enter__(self):
        root, disk = self.directory / "root", self.directory / "disk"
        (root / "packages").mkdir(parents=True)
        run("tar", "-C", root, "-xf", host_archive())
        shutil.copy(package("*.deb"), root / "packages")
        for path, text in FILES.items():
            (root / path).unlink(missing_ok=True)
            (root / path).write_text(text)
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.directory / "key")
        run("install", "-D", self.directory / "key.pub", root / "root/.ssh/authorized_keys")
        run("mkfs.ext4", "-q", "-d", root, disk, "16G")
        network = f"restrict=on,hostfwd=tcp:127.0.0.1:{self.port}-:22"
        command = [
            *["setpriv", "--pdeathsig", "KILL", "qemu-system-x86_64", "-accel", "tcg"],
            *["-nodefaults", "-display", "none", "-m", "3072", "-device", "virtio-rng-pci"],
            *["-kernel", root / "vmlinuz", "-initrd", root / "initrd.img", "-cpu", "Westmere"],
            # A busy guest's clock counts instructions, so slow emulation causes no timeouts.
            *["-icount", "shift=1"],
            *["-append", KERNEL_OPTIONS, "-serial", f"file:{self.directory}/console"],
            *["-drive", f"file={disk},format=raw,if=virtio,cache=unsafe"],
            *["-nic", f"user,model=virtio-net-pci,{network}"],
        ]
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def run(self, script, check=True, **options):
        assert self.process.poll() is None, "QEMU has exited"
        return run(
            *["ssh", "-F", "none", "-i", self.directory / "key", "-p", str(self.port), "-q"],
            *["-oStrictHostKeyChecking=accept-new", f"-oUserKnownHostsFile={self.directory}/hosts"],
            *["-oControlMaster=auto", f"-oControlPath={self.directory}/ssh", "-oControlPersist=60"],
            *["-oBatchMode=yes", "-oConnectTimeout=30", "-oServerAliveInterval=20"],
            *["root@127.0.0.1", f"bash --norc -euo pipefail -c {shlex.quote(script)}"],
            check=check,
            **options,
        )

    def sh(self, script, **options):
        return self.run(script, **options).stdout.strip()

    def write(self, path, text):
        self.run(f"cat > {path}", input=text)

    def wait_booted(self):
        try:
            wait("a boot", lambda: self.run("test ! -e /run/old-boot", check=False).returncode == 0)
        finally:
            print((self.directory / "console").read_text(errors="replace"))

    def reboot(self):
        self.run("touch /run/old-boot")
        self.run("systemctl reboot", check=False)
        self.wait_booted()


class CgroupV2(TasksUnderUnits, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        if os.geteuid() != 0 or os.uname().machine != "x86_64":
            raise unittest.SkipTest("needs root on x86-64")
        directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.machine = cls.enterClassContext(VirtualMachine(directory))
        cls.machine.wait_booted()
        assert cls.machine.sh("stat -f -c %T /sys/fs/cgroup") == "cgroup2fs"
        cls.set_up_host(cls.machine)

    def test_process_and_cpu_limits(self):
        self.start_units(task_processes_max=20, task_cpu_weight=7, task_cpu_percent_max=50)
        self.host.run("systemctl daemon-reload")
        for unit, pool in POOLS.items():
            script = f"{OWN_CGROUP}; cat cpu.max; cd ../..; pwd; cat cpu.weight; {MANY_PROCESSES}"
            task, log = self.host.ended(self.host.submit(script, pool=pool))
            self.assertIn(
                f"50000 100000\n/sys/fs/cgroup/system.slice/{unit}-tasks.service\n7\n", log
            )
            self.assertIn("task_processes_max", task["message"])

    def test_tasks_run_again_after_a_reboot(self):
        # The node runs containers, and the runner processes.
        config = "/etc/bessemer/bessemer.toml"
        self.addCleanup(self.host.run, f"mv {config}.old {config}")
        engine = f'container_engine = "{CONTAINERS["container_engine"]}"'
        self.host.run(f"sed -i.old 's|^task_user.*|{engine}|' {config}")
        self.start_units(tasks_on_stop="keep")
        tasks = self.hold()
        self.assertTrue(self.host.sh("docker ps --quiet"))
        self.machine.reboot()
        self.assert_complete(tasks, attempts=2)
        self.stop_units()
        self.assert_nothing_is_left()

    def test_tasks_in_the_cgroup_of_the_unit_do_not_block_a_restart(self):
        units = "bessemer-tasks bessemer-runner-tasks"
        self.addCleanup(self.host.run, f"systemctl unmask {units}")
        self.host.run(f"systemctl mask {units}")
        self.start_units(tasks_on_stop="keep")
        tasks = self.hold()
        self.host.run("systemctl restart bessemer; systemctl restart bessemer-runner")
        self.assert_complete(tasks, attempts=2)

    def test_limits_without_the_units(self):
        delegated = "systemd-run --quiet --scope --property Delegate=yes"
        self.host.write("/run/systemd/system/nocpu.slice", "[Slice]\nDisableControllers=cpu\n")
        limits = "echo has $(cat memory.max ../cpu.weight 2> /dev/null)."
        script = f"{OWN_CGROUP}; {limits}; {MANY_PROCESSES}"
        for prefix, expected in [
            ("echo $$ > /sys/fs/cgroup/cgroup.procs;", "has 67108864 10."),
            (delegated, "has 67108864 10."),
            (f"{delegated} --slice nocpu", "has 67108864."),
        ]:
            output = self.host.sh(
                "export BESSEMER_TASK_MEMORY_BYTES_MAX=67108864 BESSEMER_TASK_PROCESSES_MAX=20\n"
                f"{prefix} bessemer run -- sh -c '{script}'",
                check=False,
            )
            self.assertIn(expected, output, prefix)
            self.assertIn("task_processes_max", output, prefix)
        self.assertEqual(self.host.sh("pgrep --full --exact 'sleep 600'", check=False), "")
        self.assert_nothing_is_left()
