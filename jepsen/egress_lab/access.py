"""What tasks can and cannot reach, and the proof of their addresses.

Each connection that must fail has a counterpart that must succeed, so that no check passes because
a server is missing.
"""

import socket
import subprocess

import lab
import testkit as clusters
from egress_lab import echo, network
from egress_lab.load import SCRIPT, reached, submit_probe, submit_script
from egress_lab.site import AUDITED, PAIR_1, PEERED, SET_1, SET_3, VPN, expect, wait

HOST_SERVICE_PORT = 7000
GATEWAY = "$(ip route | awk '/^default/ { print $3 }')"
INTERNET = {"echo": (network.ECHO, echo.PORT)}
VPN_NODE, VPN_PEER, VPN_PORT = "10.8.0.2", "10.8.0.1", 51820
PEERED_SERVER = "10.9.0.10"
NOT_HOLDING = "holds such an address in the state ready"
CALL_API = """wget -q -O /dev/null --header "Authorization: Bearer $BESSEMER_TOKEN" \
  --header 'Content-Type: application/json' --post-data '{"percent": 50}' \
  "$BESSEMER_URL/v1/projects/$BESSEMER_PROJECT/tasks/$TASK_ID/progress"
"""


def probe(site, targets, expected):
    """`expected` maps (project, node) to the targets that it must reach; it must reach no others.
    A target's value is the source that its server must see, or None for any."""
    tasks = {where: submit_probe(site, *where, targets) for where in expected}
    for (project, node), task in tasks.items():
        found, wanted = reached(site, project, task), expected[project, node]
        agrees = found.keys() == wanted.keys() and all(
            source in (None, found[name]) for name, source in wanted.items()
        )
        expect(agrees, f"{project} on node {node} reached {found}, and should reach {wanted}")


def host_and_ipv6(site, load):
    """Of its host a task reaches only the client API. IPv6 needs a setting, which only node 1 has,
    and a project without egress settings."""
    machine = site.machines[1]
    echo.Echo([]).serve_lines(machine.namespace, HOST_SERVICE_PORT)
    for port in (HOST_SERVICE_PORT, lab.OPS, lab.PEER):
        socket.create_connection((machine.address, port), 10).close()
    targets = {
        "service": (machine.address, HOST_SERVICE_PORT),
        "gateway": (GATEWAY, HOST_SERVICE_PORT),
        "secondary": (site.local(1, PAIR_1), HOST_SERVICE_PORT),
        "metrics": (machine.address, lab.OPS),
        "peers": (machine.address, lab.PEER),
        "api": (machine.address, lab.HTTP),
        "ipv6": (network.ECHO_6, echo.PORT),
    }
    calls = {project: submit_script(site, project, CALL_API, 1) for project in ("pair", "plain")}
    elsewhere = submit_probe(site, "plain", 2, {"ipv6": targets["ipv6"], **INTERNET})
    probe(site, targets, {("pair", 1): {"api": None}, ("plain", 1): {"api": None, "ipv6": None}})
    found = reached(site, "plain", elsewhere)
    expect(found == {"echo": network.host_address(2)}, f"plain on node 2 reached {found}")
    for project, task in calls.items():
        site.output(project, task)
        expect(site.task(project, task)["percent"] == 50, f"{project} could not call the API")


def denied(site, project):
    return int(site.call(project, "GET", "/egress").get("denied_connections", 0))


def denied_metric(site, node):
    metrics = site.metrics(node).items()
    return sum(value for name, value in metrics if name.startswith("bessemer_egress_denied_total"))


def destination_rules(site, load):
    """The first matching rule decides, for one project only, and denials are counted."""
    targets = {
        **INTERNET,
        "port": (network.ECHO, echo.OTHER_PORT),
        "address": (network.OTHER_ECHO, echo.PORT),
    }
    before, metric_before = denied(site, "pair"), denied_metric(site, 1)
    rules = [f"deny {network.ECHO}/32:{echo.OTHER_PORT}/tcp", f"allow {network.ECHO}/32"]
    site.cli("egress", "rules", "set", "--project", "pair", "--default", "deny", *rules)
    expected = {("pair", 1): {"echo": PAIR_1}, ("shared", 1): dict.fromkeys(targets, SET_1)}
    probe(site, targets, expected)
    wait("two denied connections in the API", lambda: denied(site, "pair") >= before + 2)
    wait(
        "two denied connections in the metric", lambda: denied_metric(site, 1) >= metric_before + 2
    )
    site.cli("egress", "rules", "clear", "--project", "pair")
    probe(site, targets, {("pair", 1): dict.fromkeys(targets, PAIR_1)})


def start_tunnel(site):
    """Node 3 gets the tunnel of docs/cluster/egress.md, to a peer behind the router."""
    network.add_namespace("customer")
    network.ip(
        "internet",
        "link add customer type veth peer name eth0 netns customer",
        "addr add 198.18.0.1/24 dev customer",
        "link set customer up",
    )
    network.ip(
        "customer",
        "addr add 198.18.0.2/24 dev eth0",
        "link set eth0 up",
        "route add default via 198.18.0.1",
    )
    network.ip("router", f"route add 198.18.0.0/24 via {network.ECHO}")
    network.enable_forwarding("internet")
    ends = {"wg0": (site.machines[3].namespace, VPN_NODE), "wg1": ("customer", VPN_PEER)}
    public = {}
    for name, (namespace, address) in ends.items():
        key = site.directory / f"{name}.key"
        key.touch(0o600)
        key.write_text(network.run(namespace, "wg", "genkey"))
        public[name] = network.run(namespace, "wg", "pubkey", text=key.read_text()).strip()
        command = ["nsenter", f"--net=/run/netns/{namespace}", "wireguard-go", name]
        with open(site.directory / f"{name}.log", "w") as log:
            # It returns when the interface exists, and goes on in the background.
            subprocess.run(command, stdout=log, stderr=log, check=True, timeout=60)
        network.run(namespace, "wg", "set", name, "private-key", key, "listen-port", VPN_PORT)
        network.ip(namespace, f"addr add {address}/24 dev {name}", f"link set {name} up")
    peer = ["peer", public["wg1"], "endpoint", f"198.18.0.2:{VPN_PORT}", "allowed-ips", VPN]
    site.machines[3].run("wg", "set", "wg0", *peer)
    network.run("customer", "wg", "set", "wg1", "peer", public["wg0"], "allowed-ips", VPN_NODE)
    echo.Echo([]).serve_lines("customer", echo.PORT)


def add_peered_network():
    """A network that the router reaches without NAT, as a peered VPC."""
    network.add_namespace("peered")
    network.ip(
        "router",
        "link add peered type veth peer name eth0 netns peered",
        "addr add 10.9.0.1/24 dev peered",
        "link set peered up",
    )
    network.ip(
        "peered",
        f"addr add {PEERED_SERVER}/24 dev eth0",
        "link set eth0 up",
        "route add default via 10.9.0.1",
    )
    echo.Echo([]).serve_lines("peered", echo.PORT)


def private_networks(site, load):
    """Only the project with a rule inside a private network reaches it: first one without egress
    addresses, then one with. Neither no rules nor a wider `allow` open it."""
    start_tunnel(site)
    add_peered_network()
    targets = {**INTERNET, "vpn": (VPN_PEER, echo.PORT), "peered": (PEERED_SERVER, echo.PORT)}
    sources = {"plain": network.host_address(3), "shared": SET_3}
    private = {"plain": site.machines[3].address, "shared": site.local(3, SET_3)}

    def admit(project):
        site.cli("egress", "rules", "set", "--project", project, f"allow {VPN}", f"allow {PEERED}")
        expected = {(each, 3): {"echo": source} for each, source in sources.items()}
        expected[project, 3] |= {"vpn": VPN_NODE, "peered": private[project]}
        probe(site, targets, expected)

    admit("plain")
    site.cli("egress", "rules", "set", "--project", "plain", "--default", "deny", "allow 0.0.0.0/0")
    admit("shared")
    for project in sources:
        site.cli("egress", "rules", "clear", "--project", project)


def verification(site, load):
    """The router maps an address wrongly. Periodic verification must notice, placement must stop,
    and both must recover. The project has no load, which would leave wrongly until then."""
    site.add_project("audited", SCRIPT)
    site.assign("audited", AUDITED)
    site.wait_state("audited", AUDITED, "ready")
    site.cli("egress", "verify")
    wrong, local = "203.0.113.250", site.local(1, AUDITED)
    metric = f'bessemer_egress_mismatch{{address="{AUDITED}"}}'
    expect(site.metrics(1)[metric] == 0, f"{metric} is set without a mismatch")

    site.router.associate(wrong, local)
    site.wait_state("audited", AUDITED, "mismatch")
    wait(metric, lambda: site.metrics(1)[metric] == 1)
    task = submit_probe(site, "audited", None, INTERNET)
    done = site.cli("egress", "verify", "--project", "audited", check=False)
    expect(done.returncode != 0, f"verify succeeded despite a mismatch: {done.stdout}")
    expect(wrong in done.stdout + done.stderr, f"verify does not name {wrong}: {done}")
    expect_waiting(site, "audited", task, NOT_HOLDING)

    site.router.associate(AUDITED, local)
    found = reached(site, "audited", task)
    expect(found == {"echo": AUDITED}, f"after the mismatch the task reached {found}")
    expect(site.metrics(1)[metric] == 0, f"{metric} is still set")
    site.cli("egress", "verify", "--project", "audited")


def wait_output(site, words, text):
    """Repeats a command of the CLI until it prints `text`."""
    outputs = []

    def has_text():
        done = site.cli(*words)
        outputs.append(done.stdout + done.stderr)
        return text in outputs[-1]

    try:
        wait(f"{text!r} from bessemer {' '.join(words)}", has_text, 0.5)
    except clusters.NotRecovered as failure:
        raise clusters.NotRecovered(f"{failure}: {outputs[-1:]}") from None


def expect_waiting(site, project, task, reason):
    """The task has never started, and `task explain` gives `reason`."""
    wait_output(site, ["task", "explain", task, "--project", project], reason)
    # Another Raft group may assign it before it learns of the problem. The runner then returns it.
    found = site.task(project, task)
    has_started = any(attempt.get("started_at_ms") for attempt in found["attempts"])
    expect(not has_started and not found.get("ended_at_ms"), f"it did not wait: {found}")
