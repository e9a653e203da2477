"""Faults under load. After each, every project must connect again."""

import contextlib
import ipaddress
import json
import os
import pathlib
import signal
import socket
import threading
import time

from egress_lab import checker, echo, network
from egress_lab.site import DECLARED, PAIR_1, PAIR_2, SET_1, SET_3, SINGLE, SPARE, expect, wait

# Addresses that only one node declares, with their projects.
FIXED = {1: {PAIR_1: "pair", SET_1: "shared"}, 2: {PAIR_2: "pair"}, 3: {SET_3: "shared"}}
TRIES_AFTER_LEASE = 4

# Takes the NAT decision before Bessemer's chain does.
FOREIGN_NAT = """
table ip foreign {{
    chain first {{
        type nat hook postrouting priority 0;
        oifname "eth0" ip saddr {} masquerade
    }}
}}
"""
# Bessemer would repair a deleted SNAT rule, and drops what another rule has translated. So this
# undoes the translation after its last chain: packets leave with an address of the task subnet.
WITHOUT_SNAT = """
table ip without_snat {{
    chain leaving {{
        type filter hook postrouting priority 300;
        ip saddr {local} ip saddr set {untranslated}
    }}
    chain arriving {{
        type filter hook prerouting priority -450;
        ip daddr {untranslated} ip daddr set {local}
    }}
}}
"""


def disable_snat(site, load):
    """The negative control, with one project's tasks. It ends with the first wrong connection."""
    load.keep_residents("pair")
    wait("a connection", lambda: site.history.sightings)
    expect(not checker.wrong_sources(site.history), "a source is wrong while SNAT is enabled")
    for node, machine in site.machines.items():
        subnet = ipaddress.ip_network(network.task_subnet(node))
        for index, public in enumerate(DECLARED[node]):
            pair = {"local": site.local(node, public), "untranslated": subnet[-2 - index]}
            machine.run("nft", "-f", "-", input=WITHOUT_SNAT.format(**pair))
    wait("a wrong source", lambda: checker.wrong_sources(site.history))


def foreign_nat(site, load):
    """Another program masquerades the tasks of node 1. Their packets must be dropped."""
    site.machines[1].run("nft", "-f", "-", input=FOREIGN_NAT.format(network.task_subnet(1)))
    site.wait_state("pair", PAIR_1, "mismatch")
    site.machines[1].run("nft", "delete table ip foreign")
    load.recover("a foreign NAT rule")


def repairs(site):
    return [site.metrics(node)["bessemer_egress_repairs_total"] for node in network.NODES]


def wait_repaired(site, before):
    wait("a repair on every node", lambda: all(map(float.__gt__, repairs(site), before)))


def delete_tables(site, load):
    """Only Bessemer's rules go. Docker's rules and the FORWARD policy stay."""
    before = repairs(site)
    for machine in site.machines.values():
        listed = json.loads(machine.run("nft", "-j", "list", "tables"))["nftables"]
        tables = [
            one["table"] for one in listed if "bessemer" in one.get("table", {}).get("name", "")
        ]
        expect(tables, f"node {machine.id} has no table of Bessemer's: {listed}")
        for table in tables:
            machine.run("nft", "delete", "table", table["family"], table["name"])
    wait_repaired(site, before)
    load.recover("deleted tables")


def flush_ruleset(site, load):
    """Docker's rules go too, as in a reload of the firewall, until its engine restarts."""
    before = repairs(site)
    for machine in site.machines.values():
        machine.run("nft", "flush", "ruleset")
    wait_repaired(site, before)
    load.recover("a flushed ruleset")


def restart_engine(site, node, is_killed=False):
    engine = site.engines[node]
    (engine.kill if is_killed else engine.stop)()
    engine.start()
    site.set_policies({node: site.policies[node]})


def restart_engines(site, load):
    """Node 1's engine is killed; the others stop in order."""
    site.each(lambda node: restart_engine(site, node, is_killed=node == 1), network.NODES)
    load.recover("an engine restart")


def reassign(site, load):
    """Moves an address between two projects that have open connections on its holder."""
    site.assign("pair", SPARE)
    site.wait_state("pair", SPARE, "ready")
    # The running tasks of `pair` on node 1 switch to the spare address.
    site.release("pair", PAIR_1)
    site.assign("plain", PAIR_1)
    load.recover("a reassignment")


def reassign_and_back(site, load):
    reassign(site, load)
    site.release_all("plain")
    site.release("pair", SPARE)
    site.assign("pair", PAIR_1)
    load.recover("the reverse reassignment")


class Witness:
    """Keeps connecting from the network of a resident task.

    A worker is killed when its lease ends. The witness is not, so it shows whether the firewall
    expires too, for new connections and for an open one.
    """

    def __init__(self, site, load, project, node):
        self.tries = 0
        self.stopping = threading.Event()
        task = load.residents[project, node]
        self.namespace, attempt = wait(f"a process of task {task}", lambda: find_worker(task))
        self.line = f"{project} witness {task} {attempt}\n".encode()
        self.stream = self.connect()
        self.stream.sendall(self.line)
        expect(self.stream.recv(100), "the witness got no answer before the fault")
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def connect(self):
        sock = network.inside(f"/proc/self/fd/{self.namespace.fileno()}", socket.socket)
        sock.settimeout(0.2 if self.tries else 10)
        sock.connect((network.ECHO, echo.PORT))
        return sock

    def run(self):
        while not self.stopping.wait(0.05):
            self.tries += 1
            with contextlib.suppress(OSError):
                self.stream.sendall(self.line)
            with contextlib.suppress(OSError), self.connect() as sock:
                sock.sendall(self.line)

    def stop(self):
        self.stopping.set()
        self.thread.join()
        self.stream.close()
        self.namespace.close()


def find_worker(task):
    """The open network namespace of a process of `task`, and the attempt's number."""
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            entries = (process / "environ").read_text(errors="replace").split("\0")
            variables = dict(entry.partition("=")[::2] for entry in entries)
            if variables.get("TASK_ID") == task:
                return open(process / "ns/net"), variables["TASK_ATTEMPT"]
    return None


def lose(site, load, node, outage, fault, meanwhile=lambda: None):
    """Keeps `node` in the context `outage` until its lease has ended and the others have taken
    over. From the moment that the cluster calls it lost, its addresses must be silent."""
    address, project = next(iter(FIXED[node].items()))
    witness = Witness(site, load, project, node)
    with outage:
        site.wait_state(project, address, "unheld")
        since, tries = time.time(), witness.tries
        meanwhile()
        load.recover(fault, without=FIXED[node])
        wait("the witness's tries", lambda: witness.tries > tries + TRIES_AFTER_LEASE)
        site.history.silences += [checker.Silence(one, since, time.time()) for one in FIXED[node]]
        witness.stop()
    load.recover(f"the end of {fault}")


def fail_over(site, load, with_engine_restart=False):
    """Kills the holder of a single address while the provider throttles. After the standby has the
    address, a late AssociateAddress of the dead holder takes it away again."""
    old = site.holder("single", SINGLE)
    new = {2: 3, 3: 2}[old]
    ec2, target = site.ec2, (f"eni-{new}", site.local(new, SINGLE))

    def was_throttled(since):
        requests = (one for one in ec2.requests if one.time > since)
        return any(SINGLE in one.params.values() and one.result != "ok" for one in requests)

    def meanwhile():
        wait("the standby's claim", lambda: site.holder("single", SINGLE) == new)
        since = time.monotonic()
        wait("a throttled request", lambda: was_throttled(since))
        found = site.address("single", SINGLE)
        expect(found["state"] != "ready", f"an address that could not be moved is ready: {found}")
        ec2.throttle = False
        site.wait_state("single", SINGLE, "ready")
        expect(ec2.association(SINGLE) == target, f"{SINGLE} is ready, but was not moved")

    @contextlib.contextmanager
    def outage():
        ec2.throttle = True
        with site.stopped(old, signal.SIGKILL):
            if with_engine_restart:
                site.each(lambda node: restart_engine(site, node), [new])
            yield
            ec2.associate(SINGLE, f"eni-{old}", site.local(old, SINGLE))
        wait("the repair of a late association", lambda: ec2.association(SINGLE) == target)

    lose(site, load, old, outage(), "a failover", meanwhile)


def kill_nodes(site, load, nodes=network.NODES):
    """Each restarts within its lease, and finds its containers and rules."""
    for node in nodes:
        with site.stopped(node, signal.SIGKILL):
            pass
        load.recover(f"a kill of node {node}")


@contextlib.contextmanager
def partitioned(site, node):
    """The node still reaches the router, but no other node."""
    peers = [site.machines[other].address for other in network.NODES if other != node]
    site.down.add(node)
    network.ip(site.machines[node].namespace, *(f"route add blackhole {one}" for one in peers))
    yield
    network.ip(site.machines[node].namespace, *(f"route del blackhole {one}" for one in peers))
    site.rejoin(node)


def partition(site, load):
    lose(site, load, 1, partitioned(site, 1), "a partition")


def freeze(site, load):
    @contextlib.contextmanager
    def outage():
        site.down.add(1)
        os.kill(site.machines[1].pid, signal.SIGSTOP)
        yield
        os.kill(site.machines[1].pid, signal.SIGCONT)
        site.rejoin(1)

    lose(site, load, 1, outage(), "a frozen node")
