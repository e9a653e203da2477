"""Three nodes with their own Docker engines behind the router, and an operator's view of them.

| node | provider | declares | also |
|---|---|---|---|
| 1 | static | PAIR_1, SPARE, SET_1, AUDITED | IPv6 for projects without egress settings |
| 2 | aws | PAIR_2, SINGLE | |
| 3 | aws | SINGLE, SET_3 | a tunnel to the private network VPN |

Each node serves the pools `default` and `node-N`. Every change of a project's addresses is noted in
`history`. Nothing here cleans up: it runs inside `isolation.run`.
"""

import concurrent.futures
import contextlib
import json
import math
import random
import secrets
import signal
import socket
import subprocess
import time

import harness
import lab
import testkit as clusters
from egress_lab import checker, echo, network
from testkit import ec2_stand_in
from testkit import engine as containers

PAIR_1, PAIR_2, SPARE = "203.0.113.11", "203.0.113.12", "203.0.113.19"
SINGLE, SET_1, SET_3, AUDITED = "203.0.113.21", "203.0.113.31", "203.0.113.33", "203.0.113.41"
DECLARED = {1: (PAIR_1, SPARE, SET_1, AUDITED), 2: (PAIR_2, SINGLE), 3: (SINGLE, SET_3)}
VPN, PEERED = "10.8.0.0/24", "10.9.0.0/24"
HOSTS = tuple(network.host_address(node) for node in network.NODES)
WAIT_S = 90


def wait(what, check, pause_s=0.1):
    return clusters.wait_recovered(what, WAIT_S, check, pause_s)


def expect(holds, what):
    if not holds:
        raise Violation(what)


class Violation(clusters.Failed):
    """The product did something that it must not."""


class Site(lab.Lab):
    def __init__(self, binary, directory, cgroup, groups):
        super().__init__(binary, directory, networks_only=True)
        self.cgroup = cgroup
        self.extra_environment = {"BESSEMER_GROUPS": str(groups)}
        self.history = checker.History()
        self.echo = echo.Echo(self.history.sightings)
        self.projects, self.engines, self.policies = {}, {}, {}
        # Nodes that requests avoid.
        self.down = set()
        # By node, a command that starts its program.
        self.wrappers = {}
        # An engine ends with the thread that started it, so these threads stay.
        self.threads = concurrent.futures.ThreadPoolExecutor(8)

    # ---- machines -----------------------------------------------------------------------------

    def equip(self, machines):
        self.router = network.Router(self.switch, self.subnet)
        self.echo.serve_all("internet")
        listener = socket.create_server((f"{self.subnet}.254", 0))
        self.ec2 = ec2_stand_in.Ec2StandIn(
            *listener.getsockname(), self.router.associate, sock=listener
        )
        self.ec2.start()
        for machine in machines:
            self.router.connect(machine.namespace, machine.id)
            self.add_addresses(machine)
            machine.environment = self.environment(machine.id, self.egress_settings(machine.id))
        self.each(self.add_engine, machines)

    def each(self, function, items):
        """Calls `function` for all items at once, and returns the results."""
        return list(self.threads.map(function, items))

    def local(self, node, public):
        """The secondary address of `node` that stands for `public`."""
        return f"{self.subnet}.{100 + 10 * node + DECLARED[node].index(public)}"

    def add_addresses(self, machine):
        pairs = {public: self.local(machine.id, public) for public in DECLARED[machine.id]}
        network.ip(machine.namespace, *(f"addr add {one}/24 dev eth0" for one in pairs.values()))
        mac = json.loads(machine.run("ip", "-j", "link", "show", "eth0"))[0]["address"]
        self.ec2.add_interface(f"eni-{machine.id}", mac, list(pairs.values()))
        for public, local in pairs.items():
            if machine.id == 1:
                self.router.associate(public, local)
            else:
                self.ec2.add_address(public)

    def add_engine(self, machine):
        settings = {"dns": [network.ECHO]}
        engine = containers.Engine(self.directory, group=f"/{self.cgroup}", settings=settings)
        engine.network = machine.namespace
        engine.start()
        image = containers.image()
        engine.docker("import", "--change", "ENV PATH=/bin", "-", containers.IMAGE, input=image)
        self.engines[machine.id] = engine
        machine.environment["BESSEMER_CONTAINER_ENGINE"] = str(engine.socket)

    def egress_settings(self, node):
        pairs = (f"{self.local(node, public)}={public}" for public in DECLARED[node])
        return {
            "egress_addresses": ",".join(pairs),
            "egress_provider": "static" if node == 1 else "aws",
            "egress_subnet": network.task_subnet(node),
            "egress_private_networks": f"{VPN},{PEERED}",
            "egress_echo_url": echo.URL,
            "egress_verify_interval_ms": 3000,
            **({"egress_ipv6_subnet": network.task_subnet_6(node)} if node == 1 else {}),
        }

    def environment(self, node, settings):
        settings = {
            "runner_slots": 24,
            "runner_pools": json.dumps(["default", f"node-{node}"]),
            "push_allow_networks": f"{network.ECHO}/32",
            **({"container_engine": self.engines[node].socket} if node in self.engines else {}),
            **settings,
        }
        variables = {f"BESSEMER_{key.upper()}": str(value) for key, value in settings.items()}
        return self.ec2.environment() | variables

    def without_disks(self, own=None):
        return self.wrappers.get(own.id, [])

    def reconfigure(self, node, settings, wrapper=()):
        """Restarts a node with these egress settings instead of its present ones."""
        with self.stopped(node, signal.SIGTERM) as machine:
            machine.environment = self.environment(node, settings)
            self.wrappers[node] = wrapper

    @contextlib.contextmanager
    def stopped(self, node, how):
        """Ends a node with the signal `how`, and afterwards starts it and waits until it serves."""
        machine = self.machines[node]
        self.down.add(node)
        machine.hold()
        machine.kill(how, clusters.STOP_S)
        yield machine
        machine.let_go()
        self.rejoin(node)

    def rejoin(self, node):
        self.wait_node(node, WAIT_S)
        self.down.discard(node)

    def set_policies(self, policies):
        """Sets the policy of the iptables chain FORWARD, by node."""
        self.policies |= policies
        for node, policy in policies.items():
            self.machines[node].run("iptables", "--wait", "--policy", "FORWARD", policy)

    def metrics(self, node):
        return harness.metrics(self.machines[node].entry()["metrics"])

    # ---- requests -----------------------------------------------------------------------------

    def live_urls(self):
        return [one.entry()["http"] for one in self.machines.values() if one.id not in self.down]

    def call(self, project, method, path, body=None):
        """Repeats a request below the project's path until a node has carried it out."""
        path, key = f"/v1/projects/{self.projects[project]}{path}", secrets.token_hex(8)

        def attempt():
            url, token = random.choice(self.live_urls()), self.info["admin_token"]
            with contextlib.suppress(clusters.Unsent, clusters.Unknown):
                response = clusters.request(url, method, path, token, body, key, 3.0)
                return response if response.status < 500 else None

        response = wait(f"a response to {method} {path}", attempt)
        if response.status >= 300:
            raise clusters.Failed(f"{method} {path}: {response}")
        return response.body

    def cli(self, *words, check=True):
        environment = clusters.own_environment() | {
            "BESSEMER_URL": ",".join(self.live_urls()),
            "BESSEMER_TOKEN": self.info["admin_token"],
            "XDG_CONFIG_HOME": "/run/config",
            **({"BESSEMER_CA_FILE": self.info["ca_file"]} if self.tls else {}),
        }
        done = subprocess.run(
            [self.binary, *words], env=environment, capture_output=True, text=True, timeout=WAIT_S
        )
        if check and done.returncode != 0:
            raise clusters.Failed(f"bessemer {' '.join(words)}: {done.stdout}{done.stderr}")
        return done

    def add_project(self, name, codes):
        """`codes` maps the name of a code package to its shell command and further options."""
        self.projects[name] = self.manage("POST", "/v1/projects", {"name": name})["id"]
        self.history.grants += [checker.Grant(name, host, 0, is_host=True) for host in HOSTS]
        for code, (command, *options) in codes.items():
            words = ["--image", containers.IMAGE, "--command", command, *options]
            words += ["--disconnect-grace-secs", "0"]
            self.cli("code", "upload", code, "--project", name, *words)

    def submit(self, project, code, node=None, **fields):
        task = {"code": code, "pool": f"node-{node}" if node else "default", **fields}
        return self.call(project, "POST", "/tasks", {"tasks": [task]})["ids"][0]

    def task(self, project, task):
        return self.call(project, "GET", f"/tasks/{task}")

    def output(self, project, task):
        """The log of a task, once it is complete."""

        def ended():
            found = self.call(project, "GET", f"/tasks/{task}?wait_ms=1000")
            return found if "ended_at_ms" in found and found["ended_at_ms"] else None

        try:
            found = wait(f"the end of task {task} of {project}", ended)
        except clusters.NotRecovered as failure:
            raise clusters.NotRecovered(f"{failure}: {self.hint(project, task)}") from None
        log = (self.call(project, "GET", f"/tasks/{task}/log") or {}).get("text", "")
        expect(found["state"] == "complete", f"task {task} of {project} failed: {found} {log}")
        return log

    def hint(self, project, task):
        return self.call(project, "GET", f"/tasks/{task}/explain").get("hint", "")

    # ---- egress -------------------------------------------------------------------------------

    def change(self, project, words, gains=(), loses=()):
        """Runs `bessemer egress WORDS`, by which the project gains and loses these addresses."""
        since, grants = time.time(), self.history.grants
        grants += [checker.Grant(project, one, since, is_host=one in HOSTS) for one in gains]
        self.cli("egress", *words)
        until = time.time()
        for grant in grants:
            if grant.project == project and grant.address in loses and grant.until == math.inf:
                grant.until = until
        self.history.changes.append(checker.Change(project, since, until))

    def assign(self, project, *addresses):
        self.change(project, ["assign", *addresses, "--project", project], addresses, HOSTS)

    def use_set(self, project, name, *addresses):
        self.cli("egress", "assign", *addresses, "--set", name)
        self.change(project, ["assign", "--set", name, "--project", project], addresses, HOSTS)

    def release(self, project, address):
        self.change(project, ["release", address], loses=[address])

    def release_all(self, project):
        words = ["release", "--all", "--project", project]
        self.change(project, words, HOSTS, self.granted(project))

    def granted(self, project):
        """The project's present egress addresses, according to the commands that were run."""
        grants = (one for one in self.history.grants if one.project == project and not one.is_host)
        return sorted(grant.address for grant in grants if grant.until == math.inf)

    def address(self, project, address):
        """What the API reports of one of the project's addresses."""
        listed = self.call(project, "GET", "/egress")["addresses"]
        return next(one for one in listed if one["address"] == address)

    def wait_state(self, project, address, *states):
        try:
            wait(
                f"{address} is {states}", lambda: self.address(project, address)["state"] in states
            )
        except clusters.NotRecovered as failure:
            raise clusters.NotRecovered(f"{failure}: {self.address(project, address)}") from None

    def holder(self, project, address):
        """The node that holds an address, by the number that ends its runner's name; else None."""
        name = self.address(project, address).get("holder")
        return int(name[-1]) if name else None
