"""The router between the nodes' LAN and the lab's "internet", and access to network namespaces.

    nodes -- switch -- router -- internet (echo server)

The router's SNAT map stands for Elastic IPs. It hides no leak: a node's primary address leaves as
`host_address`, and every other source, such as a container's, as `STRAY`. The one exception is a
secondary address without an Elastic IP, which reaches nothing, as on AWS.
"""

import concurrent.futures
import contextlib
import json
import subprocess
import threading

import testkit as clusters
from egress_lab.isolation import LIBC, NEW_NETWORK

ECHO, OTHER_ECHO, ECHO_6 = "198.51.100.10", "198.51.100.11", "2001:db8:e::10"
STRAY = "192.0.2.99"
NODES = (1, 2, 3)

RULES = """
table ip router {{
    map elastic {{ type ipv4_addr : ipv4_addr; }}
    map hosts {{ type ipv4_addr : ipv4_addr; elements = {{ {hosts} }} }}
    set untranslated {{ type ipv4_addr; flags dynamic; size 1024; }}
    chain arriving {{
        type filter hook prerouting priority raw;
        iifname "eth0" ip saddr != {lan}.0/24 add @untranslated {{ ip saddr counter }}
    }}
    chain forward {{
        type filter hook forward priority filter;
        ip saddr {lan}.100-{lan}.199 ip saddr != @elastic drop
    }}
    chain leaving {{
        type nat hook postrouting priority srcnat;
        oifname "wan" snat to ip saddr map @elastic
        oifname "wan" snat to ip saddr map @hosts
        oifname "wan" snat to {stray}
    }}
}}
"""


def host_address(node):
    """What the internet sees of a node's primary address."""
    return f"192.0.2.{node}"


def task_subnet(node):
    return f"10.{80 + node}.0.0/16"


def task_subnet_6(node):
    return f"fd00:80:{node}::/64"


def run(namespace, *words, text=None, check=True):
    """Runs a command in a network namespace, with `text` as its input. Returns its output."""
    command = ["nsenter", f"--net=/run/netns/{namespace}", *map(str, words)]
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=60)
    if check and done.returncode != 0:
        raise clusters.Failed(f"{' '.join(command)}: {done.stderr.strip()}")
    return done.stdout


def ip(namespace, *commands):
    run(namespace, "ip", "-batch", "-", text="".join(f"{command}\n" for command in commands))


@contextlib.contextmanager
def dropping(namespace, match):
    """Drops the forwarded packets that the nftables expression `match` selects."""
    chain = f"chain forward {{ type filter hook forward priority -20; {match} drop; }}"
    run(namespace, "nft", "-f", "-", text=f"table ip fault {{\n{chain}\n}}\n")
    yield
    run(namespace, "nft", "delete table ip fault")


def add_namespace(name):
    subprocess.run(["ip", "netns", "add", name], check=True)
    ip(name, "link set lo up")


def inside(path, function):
    """Calls `function` in the network namespace at `path`. Sockets that it opens stay there."""

    def call():
        with open(path) as handle:
            if LIBC.setns(handle.fileno(), NEW_NETWORK) != 0:
                raise OSError(f"cannot enter {path}")
        return function()

    with concurrent.futures.ThreadPoolExecutor(1) as thread:
        return thread.submit(call).result()


def enable_forwarding(namespace):
    def write():
        for setting in ("ipv4/ip_forward", "ipv6/conf/all/forwarding"):
            with open(f"/proc/sys/net/{setting}", "w") as file:
                file.write("1")

    inside(f"/run/netns/{namespace}", write)


class Router:
    """Creates the namespaces `router` and `internet`. `lan` is the first three octets."""

    def __init__(self, switch, lan):
        self.address = f"{lan}.250"
        self.locals = {}
        self.lock = threading.Lock()
        add_namespace("router")
        add_namespace("internet")
        ip(
            "router",
            f"link add eth0 type veth peer name router netns {switch}",
            "link add wan type veth peer name eth0 netns internet",
            f"addr add {self.address}/24 dev eth0",
            "addr add fd00:1::250/64 dev eth0 nodad",
            "addr add 198.51.100.1/24 dev wan",
            "addr add 2001:db8:e::1/64 dev wan nodad",
            "link set eth0 up",
            "link set wan up",
            # Replies reach untranslated containers, so a leak becomes a whole connection.
            *(f"route add {task_subnet(node)} via {lan}.{node}" for node in NODES),
            *(f"route add {task_subnet_6(node)} via fd00:1::{node}" for node in NODES),
        )
        ip(switch, "link set router master switch up")
        ip(
            "internet",
            f"addr add {ECHO}/24 dev eth0",
            f"addr add {OTHER_ECHO}/24 dev eth0",
            f"addr add {ECHO_6}/64 dev eth0 nodad",
            "link set eth0 up",
            "route add default via 198.51.100.1",
            "route add ::/0 via 2001:db8:e::1",
        )
        enable_forwarding("router")
        hosts = ", ".join(f"{lan}.{node} : {host_address(node)}" for node in NODES)
        run("router", "nft", "-f", "-", text=RULES.format(lan=lan, hosts=hosts, stray=STRAY))

    def connect(self, namespace, node):
        ip(
            namespace,
            f"addr add fd00:1::{node}/64 dev eth0 nodad",
            f"route add default via {self.address}",
            "route add ::/0 via fd00:1::250",
        )

    def associate(self, public, local):
        """Maps `local` to `public`. Their previous partners lose their mappings and connections."""
        with self.lock:
            if self.locals.get(public) == local:
                return
            stale = {one: at for one, at in self.locals.items() if one == public or at == local}
            script = [f"delete element ip router elastic {{ {at} }}" for at in stale.values()]
            script.append(f"add element ip router elastic {{ {local} : {public} }}")
            run("router", "nft", "-f", "-", text="\n".join(script))
            for one, at in stale.items():
                del self.locals[one]
                # Exits with 1 if there was no connection.
                run("router", "conntrack", "--delete", "--orig-src", at, check=False)
            self.locals[public] = local

    def add_gateway(self, public, sources):
        """Maps all of `sources` to `public`, as a NAT gateway does."""
        elements = ", ".join(f"{source} : {public}" for source in sources)
        run("router", "nft", f"add element ip router elastic {{ {elements} }}")

    def untranslated(self):
        """Packets that arrived from outside the LAN's addresses, by source."""
        listed = json.loads(
            run("router", "nft", "-j", "list", "set", "ip", "router", "untranslated")
        )
        elements = [one["elem"] for one in listed["nftables"][1]["set"].get("elem", [])]
        return {one["val"]: one["counter"]["packets"] for one in elements}
