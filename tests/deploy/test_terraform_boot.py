"""The user data of the AWS module, run by Debian machines with systemd, against moto.

A machine is a container with its instance's address, and a loop device as its volume. It has
CAP_SYS_ADMIN to mount that, but no Docker engine, and no route beyond the test's bridge.
"""

import base64
import concurrent.futures
import json
import os
import pathlib
import re
import tempfile
import zlib

from aws_stack import Stack
from cloud_support import AWS_ENVIRONMENT, GATEWAY, Client, Lab, eventually, run
from instance_services import InstanceServices
from package_support import SUITE, DockerTest, package, unique

# The boot script would install most of these, but the machines reach no mirror.
PACKAGES = """systemd awscli ca-certificates e2fsprogs iproute2 nftables docker.io apparmor
python3-boto3 amazon-ecr-credential-helper"""
# These would need, or change, the host's kernel.
MASKED = """docker.service docker.socket containerd.service apparmor.service nftables.service
systemd-binfmt.service systemd-sysctl.service systemd-modules-load.service getty.target"""
WITHOUT_DOCKER = {"container_engine": "", "task_user": "nobody"}
WORKER = """echo "attempt $TASK_ATTEMPT as $(id -un)"
until [ -e /srv/finish ]; do sleep 1; done
echo finished
"""
BOOT = f"""
for tree in $(awk '$3 ~ /^cgroup/ {{ print $2 }}' /proc/mounts); do
  mount -o remount,bind,rw "$tree"
done
systemctl mask {" ".join(MASKED.split())}
mkdir -p /etc/systemd/system.conf.d
cat > /etc/systemd/system.conf.d/test.conf <<END
[Manager]
DefaultEnvironment={" ".join(f"{name}={text}" for name, text in AWS_ENVIRONMENT.items())}
END
exec /lib/systemd/systemd
"""


def debian_archive():
    name = f"debian-{SUITE}-aws-{zlib.crc32(PACKAGES.encode()):08x}.tar"
    path = pathlib.Path(os.environ["BESSEMER_TEST_CACHE"], name)
    if not path.exists():
        with tempfile.TemporaryDirectory() as directory:
            root = pathlib.Path(directory, "root")
            run("debootstrap", "--variant=minbase", SUITE, root, timeout=1500)
            no_services = root / "usr/sbin/policy-rc.d"
            no_services.write_text("#!/bin/sh\nexit 101\n")
            no_services.chmod(0o755)
            install = ["apt-get", "install", "--yes", "--no-install-recommends", *PACKAGES.split()]
            variables = ["DEBIAN_FRONTEND=noninteractive", "TMPDIR=/tmp"]
            run("chroot", root, "env", *variables, *install, timeout=1500)
            no_services.unlink()
            run("tar", "-C", root, "--exclude=*.deb", "-cf", path.with_suffix(".new"), ".")
        path.with_suffix(".new").rename(path)
    return path


class Machine:
    def __init__(self, lab, image, ip, user_data, *options):
        self.name = lab.container(
            *["--network=none", "--cap-add=SYS_ADMIN", "--cap-add=NET_ADMIN", "--cgroupns=private"],
            *["--tmpfs=/run", "--tmpfs=/run/lock", "--env=container=docker"],
            "--sysctl=net.ipv4.conf.default.promote_secondaries=1",
            *["--stop-signal=SIGRTMIN+3", *options, image, "sh", "-ec", BOOT],
        )
        self.lab, self.ip = lab, ip
        self.connect()
        run("docker", "exec", "--interactive", self.name, "bash", input=user_data)

    def connect(self):
        self.lab.connect(self.name, self.ip)
        self.wait("systemd starts", "systemctl is-active basic.target")

    def reboot(self):
        self.stop()
        run("docker", "start", self.name)
        self.connect()

    def sh(self, script, **options):
        return run("docker", "exec", self.name, "bash", "-ec", script, **options)

    def log(self):
        done = self.sh("journalctl --no-pager --lines=60 --unit='bessemer*'", check=False)
        return done.stdout + done.stderr

    def wait(self, what, script):
        eventually(what, lambda: self.sh(script, check=False).returncode == 0, self.log)

    def wait_logged(self, text):
        eventually(text, lambda: text in self.log(), self.log)

    def converge(self):
        """Runs what the timer would within a minute. The first start may join an earlier run."""
        self.sh("systemctl start bessemer-converge || true; systemctl start bessemer-converge")

    def stop(self):
        run("docker", "stop", "--time=120", self.name)


class BootTest(DockerTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.image = unique("aws")
        cls.remove_later("rmi", cls.image)
        run("docker", "import", "--change", f"LABEL test={cls.image}", debian_archive(), cls.image)

    def setUp(self):
        self.lab = Lab(self.addCleanup)
        self.lab.start_moto()
        self.devices = {}

    def create_stack(self, name, **variables):
        stack = Stack(self.lab, name)
        deb = package("*.deb").resolve()
        stack.configure(name=name, package_file=deb, node_task_slots=0, **variables)
        stack.apply()
        return stack, stack.directory / "bessemer-cluster"

    def device(self, volume):
        if volume not in self.devices:
            file = self.lab.directory / volume
            run("truncate", "--size=4G", file)
            self.devices[volume] = run("losetup", "--find", "--show", file).strip()
            self.addCleanup(run, "losetup", "--detach", self.devices[volume])
        return self.devices[volume]

    def volume(self, stack, index):
        mappings = stack.instances()[index]["BlockDeviceMappings"]
        return next(m["Ebs"]["VolumeId"] for m in mappings if m["DeviceName"] == "/dev/sdf")

    def boot(self, stack, index):
        volume = self.volume(stack, index)
        path = f"/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_{volume.replace('-', '')}"
        user_data = stack.user_data(stack.instances()[index])
        # moto's Elastic IPs are loopback addresses, which a node refuses as egress addresses.
        user_data = re.sub(r"=127\.[0-9.]+", "=203.0.113.1", user_data)
        device = f"--device={self.device(volume)}:{path}"
        return Machine(self.lab, self.image, stack.ips[index], user_data, device)

    def wait_healthy(self, client, machines):
        def logs():
            return "\n".join(machine.log() for machine in machines)

        eventually("three healthy nodes", lambda: client.healthy_ids() == [1, 2, 3], logs)

    def test_a_cluster_boots_survives_replacement_and_restores_onto_a_new_stack(self):
        self.identity, recipient = self.lab.age_key()
        restore = {"source": "s3://archive/a.backup", "encrypted": True}
        media = {"max": 2, "slots": 2, "scale_in_after_s": 1, "settings": WITHOUT_DOCKER}
        # An apply mostly waits for the provider's fixed delays.
        with concurrent.futures.ThreadPoolExecutor() as pool:
            new = pool.submit(self.create_stack, "new", restore=restore)
            stack, files = self.create_stack(
                "old",
                egress={"addresses": 1, "echo_url": AWS_ENVIRONMENT["AWS_ENDPOINT_URL"]},
                runners={"media": media},
                backup={"recipients": [recipient]},
                node_settings={"backup_interval_s": 5},
            )
        machines = [self.boot(stack, index) for index in range(3)]
        machines[0].wait_logged("run stack.py init and stack.py publish")
        stack.tool("init")
        stack.tool("publish")
        client = Client(self.lab, files, stack.outputs["node_urls"])
        self.wait_healthy(client, machines)
        client.create_data()
        earlier = self.backups(stack)

        with self.subTest("only the holder of an egress address is root, and secrets are private"):
            users = [m.sh("systemctl show --value --property=User bessemer") for m in machines]
            self.assertEqual(users, ["root\n", "bessemer\n", "bessemer\n"])
            self.assertEqual(machines[1].sh("find /etc/bessemer -type f -perm /077"), "")
            self.assertIn("ext4", machines[1].sh("findmnt --target /var/lib/bessemer/data"))
            self.assertNotIn("warning:", machines[1].sh("journalctl -u bessemer-converge"))
        with self.subTest("the egress address is a /32, even if cloud-init added it"):
            machines[0].sh(". /etc/bessemer-aws/machine.env; ip address add $EGRESS_IP/16 dev ens5")
            machines[0].converge()
            self.check_addresses(machines[0])
        with self.subTest("a node corrects an egress address that came up first, before it starts"):
            machines[0].sh("""
                systemctl stop bessemer-converge.timer bessemer-converge bessemer
                . /etc/bessemer-aws/machine.env
                ip -4 address flush dev ens5
                for ip in $EGRESS_IP $PRIVATE_IP; do ip address add $ip/16 dev ens5; done
                systemctl start bessemer
            """)
            self.check_addresses(machines[0])
        with self.subTest("every node returns after a reboot"):
            for machine in machines:
                machine.reboot()
            for machine in machines:
                for unit in ("bessemer", "bessemer-fleet", "bessemer-converge.timer"):
                    machine.wait(f"{unit} starts", f"systemctl is-active {unit}")
            self.wait_healthy(client, machines)
            self.check_addresses(machines[0])
            self.assertIn("an-order", client.messages(client.project))
        with self.subTest("a renewed certificate needs no restart"):
            self.check_renewal(stack, files, machines[1])
        with self.subTest("a pool grows from zero, drains its runners, and returns to zero"):
            self.check_pool(stack, client, machines[1])
        with self.subTest("a stopped node is started only if its volume was missing"):
            machines[2].sh("systemctl stop bessemer")
            machines[2].converge()
            self.assertEqual(machines[2].sh("systemctl is-active bessemer || true"), "inactive\n")
            machines[2].sh("umount /var/lib/bessemer")
            machines[2].converge()
            machines[2].wait("the node starts", "systemctl is-active bessemer")
            self.wait_healthy(client, machines)
        with self.subTest("a new instance returns as the same node"):
            machines[1].stop()
            machines[1] = self.boot(stack, 1)
            machines[1].wait("the node starts", "systemctl is-active bessemer")
            self.wait_healthy(client, machines)

        # The first new backup may have begun before the data was written.
        eventually("two backups", lambda: len(self.backups(stack) - earlier) > 1, machines[0].log)
        for machine in machines:
            machine.stop()
        s3 = self.lab.aws("s3")
        region = {"LocationConstraint": AWS_ENVIRONMENT["AWS_REGION"]}
        s3.create_bucket(Bucket="archive", CreateBucketConfiguration=region)
        s3.copy_object(CopySource=max(self.backups(stack)), Bucket="archive", Key="a.backup")
        stored = s3.get_object(Bucket="archive", Key="a.backup")["Body"].read()
        self.assertIn(b"age-encryption.org/v1", stored)
        with self.subTest("a damaged volume is not formatted"):
            self.check_damaged_volume(stack)
        self.check_restore(*new.result(), files, client.project)

    def backups(self, stack):
        bucket = stack.outputs["backup_target"].split("/")[2]
        listing = self.lab.aws("s3").list_objects_v2(Bucket=bucket, Prefix="backups/")
        return {f"{bucket}/{entry['Key']}" for entry in listing.get("Contents", [])}

    def check_renewal(self, stack, files, machine):
        pid = "systemctl show --value --property=MainPID bessemer"
        before = machine.sh(pid), machine.sh("cat /etc/bessemer/node.pem")
        self.lab.run("bessemer", "cluster", "renew", "--out", files)
        stack.tool("publish")
        machine.converge()
        renewed = (files / "node-2/node.pem").read_text()
        self.assertNotEqual(renewed, before[1])
        after = machine.sh(pid), machine.sh("cat /etc/bessemer/node.pem")
        self.assertEqual(after, (before[0], renewed))

    def check_addresses(self, machine):
        addresses = machine.sh("ip -brief -4 address show ens5").split()[2:]
        self.assertRegex(" ".join(sorted(addresses, key=lambda a: a[-2:])), r"^\S+/16 \S+/32$")
        self.assertIn(f"src {machine.ip} ", machine.sh(f"ip route get {GATEWAY}"))

    def boot_runner(self, stack, ip):
        user_data = base64.b64decode(stack.launch_template("old-runner-media")["UserData"]).decode()
        services = InstanceServices(self.lab)
        runner = Machine(self.lab, self.image, ip, services.drop_in() + user_data)
        runner.wait("the runner starts", "systemctl is-active bessemer-runner")
        return runner, services

    def check_pool(self, stack, client, node):
        scaling = self.lab.aws("autoscaling")

        def size():
            (group,) = scaling.describe_auto_scaling_groups()["AutoScalingGroups"]
            return len(group["Instances"])

        def is_draining():
            return "draining" in client("runner", "list")

        self.assertEqual(size(), 0)
        (self.lab.directory / "worker.sh").write_text(WORKER)
        client.in_project("code", "upload", "work", "worker.sh")
        task = client.submit("work", "media")
        eventually("one instance", lambda: size() == 1, node.log)

        # A spot notice starts a drain, and ends it before the instance is terminated.
        runner, services = self.boot_runner(stack, "10.42.255.1")
        eventually("the task runs", lambda: "attempt 1 as nobody" in client.log(task), runner.log)
        notice = {"action": "terminate", "time": "2999-01-01T00:00:00Z"}
        services.metadata["spot/instance-action"] = json.dumps(notice)
        eventually("a drain", is_draining, runner.log)
        notice["time"] = run("date", "--utc", "--date=25 seconds", "+%FT%TZ").strip()
        services.metadata["spot/instance-action"] = json.dumps(notice)
        runner.wait("it stops", '[ "$(systemctl is-active bessemer-runner)" = inactive ]')
        eventually("the task waits again", lambda: client.demand("media")["startable"], runner.log)
        client.in_project("task", "cancel", task)
        runner.stop()

        # Scale-in waits for the task, also on a machine that has rebooted.
        runner, services = self.boot_runner(stack, "10.42.255.2")
        runner.reboot()
        task = client.submit("work", "media")
        eventually("the task runs", lambda: client.log(task), runner.log)
        services.metadata["autoscaling/target-lifecycle-state"] = "Terminated"
        eventually("a heartbeat", lambda: services.actions and is_draining(), runner.log)
        self.assertEqual(list(services.actions), ["RecordLifecycleActionHeartbeat"])
        runner.sh("touch /srv/finish")
        eventually("the release", lambda: "CompleteLifecycleAction" in services.actions, runner.log)
        self.assertEqual(client.log(task), "attempt 1 as nobody\nfinished\n")
        sent = services.actions["CompleteLifecycleAction"]
        hooks = scaling.describe_lifecycle_hooks(AutoScalingGroupName=sent["AutoScalingGroupName"])
        self.assertEqual(sent["LifecycleHookName"], hooks["LifecycleHooks"][0]["LifecycleHookName"])
        self.assertEqual(sent["InstanceId"], services.metadata["instance-id"])
        eventually("no instances", lambda: size() == 0, node.log)
        runner.stop()

    def check_damaged_volume(self, stack):
        with open(self.device(self.volume(stack, 2)), "r+b") as device:
            device.write(bytes(4096))
        machine = self.boot(stack, 2)
        machine.wait_logged("neither empty nor a sound ext4 file system")
        machine.stop()

    def check_restore(self, stack, files, old_files, project):
        stack.tool("init")
        stack.tool("publish")
        machines = [self.boot(stack, index) for index in range(3)]
        machines[0].wait_logged("Run stack.py publish --identity FILE")
        stack.tool("publish", "--identity", self.identity)
        machines[0].sh("systemctl start --no-block bessemer-converge")
        machines[0].wait_logged("lacks keys that the backup's secrets need")
        for path in files.rglob("encryption.key"):
            path.write_text(path.read_text() + (old_files / "encryption.key").read_text())
        stack.tool("publish")
        for machine in machines:
            machine.converge()
        client = Client(self.lab, files, stack.outputs["node_urls"])
        self.wait_healthy(client, machines)
        self.assertIn("an-order", client.messages(project))
        log = machines[0].sh("journalctl -u bessemer-converge")
        self.assertEqual(log.count("paused until"), 2)
        key = self.identity.read_text().split()[-1]
        self.assertNotIn(key, (stack.directory / "terraform.tfstate").read_text())
        self.assertEqual(machines[0].sh(f"grep -rls {key} /etc /run /var/lib || true"), "")
