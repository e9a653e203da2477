"""The egress provider `aws` of a real node, against moto and against our stand-in for EC2.

moto is an independent implementation of the requests and responses, but ignores signatures and
`PrivateIpAddress`. The stand-in checks those. Each test runs in a network namespace of its own,
which has no link to the outside, with test keys and without instance metadata.
"""

import importlib.util
import os
import subprocess
import threading
from unittest import mock

import pytest

from testkit import ClusterTest, wait_until
from testkit.ec2_stand_in import ACCESS_KEY, REGION, SECRET_KEY, Ec2StandIn
from testkit.plugin import private_network
from testkit.receiver import Receiver

PRIVATE, PUBLIC, UNKNOWN = "10.0.0.11", "203.0.113.1", "203.0.113.2"
MAC = "02:00:00:00:00:0a"
ENVIRONMENT = {
    "AWS_ACCESS_KEY_ID": ACCESS_KEY,
    "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
    "AWS_REGION": REGION,
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "MOTO_EC2_LOAD_DEFAULT_AMIS": "false",
    "NO_PROXY": "*",
    "no_proxy": "*",
}


def ip(line):
    subprocess.run(["ip", *line.split()], check=True)


@pytest.mark.nightly("long-operations")
@pytest.mark.root
class AwsProviderTest(ClusterTest):
    def setUp(self):
        probe = "unshare --net ip link add probe0 type veth peer name probe1"
        if subprocess.run(probe, shell=True, capture_output=True).returncode:
            self.skipTest("needs network namespaces and iproute2")
        self.enterContext(private_network())
        inherited = {name: text for name, text in os.environ.items() if not name.startswith("AWS_")}
        self.enterContext(mock.patch.dict(os.environ, inherited | ENVIRONMENT, clear=True))

    def start_holder(self, endpoint, mac, pairs, **environment):
        """Starts a node that has the private addresses of `pairs`, and assigns the public ones."""
        ip(f"link add ens5 address {mac} type veth peer name unused")
        ip("link set ens5 up")
        for private in pairs:
            ip(f"address add {private}/24 dev ens5")
        (self.node,) = self.create_nodes(
            1,
            egress_provider="aws",
            egress_aws_endpoint=endpoint,
            egress_addresses=[f"{private}={public}" for private, public in pairs.items()],
        )
        self.node.environment.update(environment)
        self.node.start()
        self.wait_ready()
        self.create_project()
        assignment = {"project": "p", "addresses": list(pairs.values())}
        self.ok(self.node.call("POST", "/v1/egress/assign", assignment))

    def wait_for(self, public, field, text):
        """Waits until a field of the address contains `text`, and returns the address."""

        def found():
            self.listed = self.ok(self.node.call("GET", "/v1/projects/p/egress"))["addresses"]
            (entry,) = (entry for entry in self.listed if entry["address"] == public)
            return entry if text in (entry.get(field) or "") else None

        try:
            return wait_until(f"{field} of {public}: {text}", 60, found)
        except Exception as error:
            error.add_note(f"{self.listed}\n{self.node.log()[-3000:]}")
            raise

    def start_stand_in(self):
        self.associations = []
        ec2 = Ec2StandIn("127.0.0.1", 0, lambda *pair: self.associations.append(pair))
        ec2.add_interface("eni-other", "02:00:00:00:00:0b", [PRIVATE])
        ec2.add_interface("eni-here", MAC, ["10.0.0.10", PRIVATE])
        ec2.add_address(PUBLIC)
        ec2.start()
        self.addCleanup(ec2.stop)
        return ec2

    def test_moto_accepts_the_requests(self):
        if not importlib.util.find_spec("moto"):
            self.skipTest("moto is not installed")
        import boto3
        from moto.server import ThreadedMotoServer

        server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
        server.start()
        self.addCleanup(server.stop)
        endpoint = "http://{}:{}".format(*server.get_host_and_port())
        ec2 = boto3.client("ec2", endpoint_url=endpoint, region_name=REGION)

        def interface_in_new_vpc():
            vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
            subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.0.0.0/24")["Subnet"]["SubnetId"]
            created = ec2.create_network_interface(SubnetId=subnet, PrivateIpAddress=PRIVATE)
            return created["NetworkInterface"]

        other, here = interface_in_new_vpc(), interface_in_new_vpc()
        allocation = ec2.allocate_address(Domain="vpc", Address=PUBLIC)["AllocationId"]
        ec2.associate_address(
            AllocationId=allocation, NetworkInterfaceId=other["NetworkInterfaceId"]
        )

        self.start_holder(endpoint, here["MacAddress"], {PRIVATE: PUBLIC, "10.0.0.12": UNKNOWN})
        self.wait_for(PUBLIC, "state", "ready")
        self.assertIn("is not an Elastic IP", self.wait_for(UNKNOWN, "state", "failed")["detail"])

        self.assertEqual(self.node.stop(), 0)
        (address,) = ec2.describe_addresses()["Addresses"]
        self.assertEqual(address["NetworkInterfaceId"], here["NetworkInterfaceId"])

    @pytest.mark.slow
    def test_signed_requests_undo_a_late_association(self):
        ec2 = self.start_stand_in()
        self.start_holder(ec2.url, MAC, {PRIVATE: PUBLIC}, AWS_SESSION_TOKEN="test/session+token=")
        self.wait_for(PUBLIC, "state", "ready")
        self.assertEqual(self.associations, [(PUBLIC, PRIVATE)])

        ec2.associate(PUBLIC, "eni-other", PRIVATE)
        wait_until("it is back", 60, lambda: ec2.association(PUBLIC) == ("eni-here", PRIVATE))
        self.assertLessEqual({request.result for request in ec2.requests}, {"ok", None})

    def test_read_lag_does_not_delay_the_claim(self):
        ec2 = self.start_stand_in()
        ec2.read_lag_secs = 300
        self.start_holder(ec2.url, MAC, {PRIVATE: PUBLIC})
        self.wait_for(PUBLIC, "state", "ready")
        self.assertEqual(ec2.association(PUBLIC), ("eni-here", PRIVATE))
        self.assertNotIn("cannot use an egress address", self.node.log())

    def test_a_move_waits_for_a_push_and_the_next_leaves_from_the_standby(self):
        ec2, receiver = self.start_stand_in(), self.enterContext(Receiver())
        local = {"node-1": PRIVATE, "node-2": "10.0.0.10"}
        ip(f"link add ens5 address {MAC} type veth peer name unused")
        ip("link set ens5 up")
        settings = {"egress_provider": "aws", "egress_aws_endpoint": ec2.url}
        for node in self.create_nodes(2, groups=2, push_allow_networks=["127.0.0.0/8"], **settings):
            private = local[f"node-{node.id}"]
            ip(f"address add {private}/32 dev ens5")
            node.environment["BESSEMER_EGRESS_ADDRESSES"] = f"{private}={PUBLIC}"
            node.start()
        self.node = self.nodes[0]
        self.wait_ready()
        self.create_project()
        self.cli("egress", "assign", PUBLIC, "--project", "p", status=0)
        old = self.wait_for(PUBLIC, "state", "ready")["holder"]
        (new,) = set(local) - {old}
        seen, may_respond = [], threading.Event()
        self.addCleanup(may_respond.set)

        def respond(request):
            may_respond.wait(60)
            seen.append((request.connection.getpeername()[0], ec2.association(PUBLIC)[1]))
            return 200

        queue, message = "/v1/projects/p/queues/q", {"messages": [{"body": "a"}]}
        subscribers = [{"name": "s", "url": receiver.script("/", respond)}]
        self.ok(self.node.call("PUT", queue, {"push": {"subscribers": subscribers}}))
        self.ok(self.node.call("POST", f"{queue}/messages", message))
        receiver.wait("/")
        self.cli("egress", "move", PUBLIC, "--wait-secs", "5", status=1)
        self.ok(self.node.call("POST", f"{queue}/messages", message))
        may_respond.set()
        wait_until("both deliveries", 60, lambda: len(seen) == 2)
        self.assertEqual(seen, [(local[old], local[old]), (local[new], local[new])])

    def test_wrong_secret_is_reported_but_not_shown(self):
        ec2 = self.start_stand_in()
        self.start_holder(ec2.url, MAC, {PRIVATE: PUBLIC}, AWS_SECRET_ACCESS_KEY="mistyped-secret")
        address = self.wait_for(PUBLIC, "detail", "EC2 rejected the credentials")
        self.assertIn(address["state"], ("claiming", "failed"))
        self.assertNotIn("mistyped-secret", address["detail"] + self.node.log())
        self.assertEqual(self.associations, [])
