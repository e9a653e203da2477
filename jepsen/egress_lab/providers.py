"""The providers `local` and `external`. These scenarios reconfigure nodes 2 and 3, without load."""

import json
import signal

from egress_lab import echo, network
from egress_lab.load import CONNECT, SCRIPT, submit_script
from egress_lab.site import expect, wait

FLOATING, GATEWAY = "203.0.113.51", "203.0.113.61"
PAIR = (2, 3)


def submit_connection(site, project, node=None):
    """Submits a task that makes one connection for the checker, and fails if it cannot."""
    script = f"{CONNECT} sh -c 'echo {project} script $TASK_ID $TASK_ATTEMPT; read -t 5 seen'"
    return submit_script(site, project, script, node)


def expect_connection(site, project, task, source):
    site.output(project, task)
    sources = {seen.source for seen in site.history.sightings if seen.task == task}
    expect(sources == {source}, f"task {task} of {project} came from {sources}, not {source}")


def has_address(machine, address):
    return f" {address}/" in machine.run("ip", "-brief", "addr", "show", "eth0")


def local_failover(site, load):
    """The address moves between interfaces, and a gratuitous ARP updates the router."""
    local = f"{site.subnet}.150"
    site.router.associate(FLOATING, local)
    for node in PAIR:
        settings = {"egress_provider": "local", "egress_addresses": f"{local}={FLOATING}"}
        site.reconfigure(node, site.egress_settings(node) | settings)
    site.add_project("floating", SCRIPT)
    site.assign("floating", FLOATING)
    expect_connection(site, "floating", submit_connection(site, "floating"), FLOATING)
    holder = site.holder("floating", FLOATING)
    old, new = site.machines[holder], site.machines[{2: 3, 3: 2}[holder]]
    expect(has_address(old, local) and not has_address(new, local), "only the holder may have it")
    mac = json.loads(new.run("ip", "-j", "link", "show", "eth0"))[0]["address"]
    # From now on the router does not ask again by itself within this test.
    slow = "ntable change name arp_cache dev eth0 base_reachable 3600000 delay_probe 3600000"
    network.ip("router", slow)

    with site.stopped(old.id, signal.SIGKILL):
        wait("the standby has the address", lambda: has_address(new, local))
        expect(not has_address(old, local), "the address outlived its holder's lease")
        neighbor = ("ip", "neighbor", "show", local)
        wait("the router's ARP entry", lambda: mac in network.run("router", *neighbor))
        expect_connection(site, "floating", submit_connection(site, "floating"), FLOATING)
    wait("a standby", lambda: site.address("floating", FLOATING).get("standbys"))
    expect(not has_address(old, local), "the restarted node took the address back")


def external(site, load):
    """A NAT gateway's address is published and verified, on machines without a firewall."""
    site.router.add_gateway(GATEWAY, [site.machines[node].address for node in PAIR])
    settings = {"egress_provider": "external", "egress_addresses": GATEWAY}
    for node in PAIR:
        site.reconfigure(node, settings | {"egress_echo_url": echo.URL})
    site.add_project("gated", SCRIPT)
    site.assign("gated", GATEWAY)
    for node in PAIR:
        expect_connection(site, "gated", submit_connection(site, "gated", node), GATEWAY)
    site.cli("egress", "verify", "--project", "gated")
    listed = site.cli("egress", "list", "--project", "gated", "--plain").stdout
    expect(listed == f"{GATEWAY}\n", f"the plain list is {listed!r}")
