"""Tasks across restarts of the packaged units, with this machine's cgroup version.

Each machine is a container as in test_systemd.py. For a Docker engine of its own, it may also
configure its own network namespace, and has no seccomp filter, which would refuse pivot_root.
"""

import ipaddress
import re

import package_support as support
from package_support import run
from unit_support import DOCKER_SETTINGS, HOLD, Host, TasksUnderUnits, host_archive, wait

PREPARE = f"""
mount --bind /proc/sys/net /proc/sys/net; mount -o remount,bind,rw /proc/sys/net
echo '{DOCKER_SETTINGS}' > /etc/docker/daemon.json
"""
# Accepts one connection, and records its source and its data.
RECEIVER = "busybox nc -l -p 7000 -e sh -c 'ss -Htn sport = 7000 > /root/source; cat > /root/data'"


class Machines(support.DockerTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.image, cls.network = cls.import_image(host_archive()), support.unique("network")
        cls.remove_later("network", "rm", cls.network)
        run("docker", "network", "create", "--internal", cls.network)

    @classmethod
    def boot(cls, name):
        machine = cls.start_systemd(
            cls.image,
            cls.network,
            name,
            *["--cap-add=NET_ADMIN", "--cap-add=SYS_PTRACE", "--security-opt=seccomp=unconfined"],
            # Overlays cannot write to the root file system of a container.
            *[f"--volume=/var/lib/{name}" for name in ("docker", "bessemer", "bessemer-runner")],
            before=PREPARE,
        )
        Host(machine).wait_for("systemctl is-active ssh")
        return machine


class OneMachine(TasksUnderUnits, Machines):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.set_up_host(cls.boot("single"))


class RollingRestarts(Machines):
    def start_cluster(self, nodes, subnet):
        """Gives each node an egress address, and returns them."""
        addresses = [str(subnet[-1 - number]) for number in (1, 2, 3)]
        for node in nodes:
            node.install()
            self.addCleanup(node.print_journal)
        nodes[0].run("cd; bessemer cluster init mq1 mq2 mq3 --containers")
        for number, (node, address) in enumerate(zip(nodes, addresses, strict=True), 1):
            files = nodes[0].sh(f"tar -C ~/bessemer-cluster/node-{number} -c . | base64 -w 0")
            node.run(f"mkdir /etc/bessemer; base64 -d <<< {files} | tar -C /etc/bessemer -x")
            node.configure(
                tasks_on_stop="keep", egress_addresses=address, egress_subnet="10.210.0.0/16"
            )
            node.run(f"ip address add {address}/32 dev eth0; systemctl enable --now bessemer")
        # The binary under test may be unoptimized, and the machine busy.
        nodes[0].create_project(lease_ms=60_000)
        return addresses

    def test_a_long_egress_task_completes_despite_two_rolling_restarts(self):
        *nodes, partner = (Host(self.boot(name)) for name in ("mq1", "mq2", "mq3", "partner"))
        target = ipaddress.ip_interface(partner.sh("ip -4 -brief address show eth0").split()[2])
        holder, address = nodes[1], self.start_cluster(nodes, target.network)[1]
        holder.cli(f"egress assign {address} --project shop")
        partner.run(f"touch /root/data; systemd-run {RECEIVER}")
        partner.wait_for("ss -Htln sport = 7000 | grep .")
        count = "for n in $(seq 3000); do [ -e stop ] && break; echo $n; sleep 0.5; done; echo end"
        task = holder.submit(f"({HOLD}; touch stop) & ({count}) | nc {target.ip} 7000")
        processes = holder.wait_holding(1)

        def received():
            return partner.sh("cat /root/data").split()

        def is_healthy():
            status = holder.cli("cluster status", check=False)
            return len(re.findall(r"^\d.*\bhealthy\b", status, re.MULTILINE)) == 3

        wait("the connection", received)
        for node in nodes * 2:
            node.run("systemctl restart bessemer")
            node.wait_ready()
            wait("three healthy members", is_healthy)
            self.assertEqual(holder.holding(), processes)
            partner.wait_for(f"[ $(wc -l < /root/data) -gt {len(received())} ]")
        holder.release()
        ended, log = holder.ended(task)
        self.assertEqual(ended["state"], "complete", log)
        self.assertEqual([attempt["egress_address"] for attempt in ended["attempts"]], [address])
        self.assertIn(address, re.findall(r"[\d.]+", partner.sh("cat /root/source")))
        lines = received()
        self.assertEqual(lines, [*map(str, range(1, len(lines))), "end"])
