"""The resources that the AWS module creates in moto, and what later changes do to them."""

import base64
import io
import json
import shutil
import tarfile
import unittest

from aws_stack import MODULE, Stack
from cloud_support import Lab

CALLER = """
variable "settings" { type = any }

module "bessemer" {
  source           = "./bessemer"
  name             = "prod"
  package_file     = var.settings.package_file
  existing_vpc     = var.settings.existing_vpc
  peers            = var.settings.peers
  client_cidrs     = ["10.7.8.0/24"]
  monitoring_cidrs = ["10.7.9.0/24"]
  ssh              = { key_name = "operator", cidrs = ["10.7.10.5/32"] }
  node_task_slots  = 0
  ecr_repositories = ["123456789012.dkr.ecr.eu-west-1.amazonaws.com/team/workers"]
  runners = {
    burst   = { max = 10, spot = true, drain_s = 86400 }
    default = { count = 2 }
    media   = { count = 1, slots = 2, settings = { container_images = "=own:1" } }
  }
}

output "stack" { value = module.bessemer.stack }
output "groups" { value = module.bessemer.security_group_ids }
output "roles" { value = module.bessemer.role_names }
"""
GROUP_ARN = "arn:aws:autoscaling:eu-west-1:*:autoScalingGroup:*:autoScalingGroupName/prod-runner-"
DEFAULT_IMAGES = "BESSEMER_CONTAINER_IMAGES='=debian:stable-slim,sh=debian:stable-slim,"


def listed(value):
    return [value] if type(value) is str else value


def where(name, *values):
    return {"Filters": [{"Name": name, "Values": list(values)}]}


class StackTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.lab = Lab(cls.addClassCleanup)
        cls.lab.start_moto()
        cls.ec2 = cls.lab.aws("ec2")
        # No machine boots in these tests.
        cls.package = cls.lab.directory / "bessemer.deb"
        cls.package.write_text("one release")

    def inbound(self, groups):
        """Every inbound rule of the groups, as (group, port, source)."""
        names = {group: name for name, group in groups.items()}
        return {
            (names[group["GroupId"]], rule["FromPort"], source)
            for group in self.ec2.describe_security_groups(GroupIds=list(names))["SecurityGroups"]
            for rule in group["IpPermissions"]
            for source in [network["CidrIp"] for network in rule["IpRanges"]]
            + [names[pair["GroupId"]] for pair in rule["UserIdGroupPairs"]]
        }

    def grants(self, role):
        """Every (action, resource) that the role may use."""
        iam = self.lab.aws("iam")
        self.assertEqual(iam.list_attached_role_policies(RoleName=role)["AttachedPolicies"], [])
        (name,) = iam.list_role_policies(RoleName=role)["PolicyNames"]
        policy = iam.get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"]
        return {
            (action, resource)
            for entry in policy["Statement"]
            for action in listed(entry["Action"])
            for resource in listed(entry["Resource"])
        }

    def published(self, secret):
        text = self.lab.aws("secretsmanager").get_secret_value(SecretId=secret)["SecretString"]
        with tarfile.open(fileobj=io.BytesIO(base64.b64decode(text))) as archive:
            return {entry.name: archive.extractfile(entry).read().decode() for entry in archive}

    def assert_refused(self, done, message):
        self.assertNotEqual(done.returncode, 0, done.stdout)
        self.assertIn(message, " ".join(done.stderr.split()))


BETWEEN_GROUPS = {
    ("node", 7080, "node"),
    ("node", 8080, "node"),
    ("node", 8080, "lb"),
    ("node", 9080, "lb"),
    ("node", 8080, "runner"),
}


class NewVpcTest(StackTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.stack = Stack(cls.lab, "new")
        cls.variables = {"package_file": cls.package, "egress": {"addresses": 2}}
        cls.stack.configure(**cls.variables)
        cls.stack.apply()
        cls.bucket = cls.stack.outputs["backup_target"].split("/")[2]

    def setUp(self):
        self.stack.configure(**self.variables)

    def attached(self):
        """For each node: its instance, and its interface and data volume."""
        return [
            (
                instance["InstanceId"],
                instance["NetworkInterfaces"][0]["NetworkInterfaceId"],
                *(
                    mapping["Ebs"]["VolumeId"]
                    for mapping in instance["BlockDeviceMappings"]
                    if mapping["DeviceName"] == "/dev/sdf"
                ),
            )
            for instance in self.stack.instances()
        ]

    def test_source_is_formatted_and_valid(self):
        self.stack.tofu("fmt", "-check", "-diff")
        self.assertNotIn("Warning", self.stack.tofu("validate"))

    def test_nodes_are_in_three_zones_with_encrypted_volumes_and_imdsv2(self):
        zones = set()
        for instance in self.stack.instances():
            options = instance["MetadataOptions"]
            self.assertEqual(options["HttpTokens"], "required")
            self.assertEqual(options["HttpPutResponseHopLimit"], 1)
            attached = where("attachment.instance-id", instance["InstanceId"])
            volumes = self.ec2.describe_volumes(**attached)["Volumes"]
            self.assertEqual([volume["Encrypted"] for volume in volumes], [True, True])
            (data,) = (volume for volume in volumes if volume["Size"] == 100)
            (subnet,) = self.ec2.describe_subnets(SubnetIds=[instance["SubnetId"]])["Subnets"]
            self.assertEqual(data["AvailabilityZone"], subnet["AvailabilityZone"])
            zones.add(data["AvailabilityZone"])
        self.assertEqual(len(zones), 3)

    def test_only_the_api_is_open_and_only_to_the_vpc(self):
        clients = {("node", 8080, "10.42.0.0/16"), ("lb", 8080, "10.42.0.0/16")}
        rules = self.inbound(self.stack.outputs["security_group_ids"])
        self.assertEqual(rules, BETWEEN_GROUPS | clients)

    def test_load_balancer_is_internal_and_checks_readiness(self):
        elb = self.lab.aws("elbv2")
        (balancer,) = elb.describe_load_balancers()["LoadBalancers"]
        self.assertEqual((balancer["Scheme"], balancer["Type"]), ("internal", "network"))
        (group,) = elb.describe_target_groups()["TargetGroups"]
        self.assertEqual((group["HealthCheckPort"], group["HealthCheckPath"]), ("9080", "/readyz"))
        health = elb.describe_target_health(TargetGroupArn=group["TargetGroupArn"])
        targets = [target["Target"]["Id"] for target in health["TargetHealthDescriptions"]]
        self.assertCountEqual(targets, self.stack.ips)
        found = elb.describe_target_group_attributes(TargetGroupArn=group["TargetGroupArn"])
        resets = "target_health_state.unhealthy.connection_termination.enabled"
        self.assertIn({"Key": resets, "Value": "false"}, found["Attributes"])

    def test_nodes_have_images_for_code_that_names_none(self):
        for instance in self.stack.instances():
            self.assertIn(DEFAULT_IMAGES, self.stack.user_data(instance))

    def test_bucket_is_private_encrypted_and_versioned(self):
        s3, bucket = self.lab.aws("s3"), {"Bucket": self.bucket}
        blocked = s3.get_public_access_block(**bucket)["PublicAccessBlockConfiguration"]
        self.assertEqual(list(blocked.values()), [True] * 4)
        self.assertIn("AES256", str(s3.get_bucket_encryption(**bucket)))
        self.assertEqual(s3.get_bucket_versioning(**bucket)["Status"], "Enabled")
        (statement,) = json.loads(s3.get_bucket_policy(**bucket)["Policy"])["Statement"]
        self.assertEqual((statement["Effect"], statement["Action"]), ("Deny", "s3:*"))
        arn = f"arn:aws:s3:::{self.bucket}"
        resources = [name.replace("/unused", "") for name in statement["Resource"]]
        self.assertCountEqual(resources, [arn, f"{arn}/*"])
        self.assertEqual(statement["Condition"], {"Bool": {"aws:SecureTransport": "false"}})

    def test_a_node_may_use_only_its_secret_the_package_and_the_backups(self):
        bucket, outputs = f"arn:aws:s3:::{self.bucket}", self.stack.outputs
        backups = ["GetObject", "PutObject", "DeleteObject", "AbortMultipartUpload"]
        shared = {(f"s3:{action}", f"{bucket}/backups/*") for action in backups}
        shared |= {("s3:ListBucket", bucket), ("s3:GetObject", f"{bucket}/packages/*")}
        nodes = zip(outputs["role_names"]["nodes"], outputs["stack"]["nodes"], strict=True)
        for role, node in nodes:
            own = ("secretsmanager:GetSecretValue", node["secret"])
            self.assertEqual(self.grants(role), shared | {own})

    def test_egress_addresses_use_secondary_addresses(self):
        self.assertEqual(len(self.ec2.describe_addresses()["Addresses"]), 5)
        scripts = [self.stack.user_data(instance) for instance in self.stack.instances()]
        for index, public in enumerate(self.stack.outputs["egress_ips"]):
            self.assertRegex(scripts[index], rf"BESSEMER_EGRESS_ADDRESSES='[0-9.]+={public}'")
            self.assertNotIn(f"'{self.stack.ips[index]}={public}'", scripts[index])
        self.assertNotIn("BESSEMER_EGRESS_ADDRESSES", scripts[2])

        self.stack.configure(**self.variables | {"egress": {"addresses": 3}})
        planned = self.stack.planned()
        self.assertEqual(planned["aws_network_interface.node[2]"], ["update"])
        self.assertEqual(planned["aws_eip.egress[2]"], ["create"])
        self.assertEqual([name for name in planned if "aws_instance" in name], [])

    def test_secrets_reach_only_their_node(self):
        self.assert_refused(self.stack.tool("publish", check=False), "nothing was published")
        self.stack.tool("init")
        self.assert_refused(self.stack.tool("init", check=False), "nothing was changed")
        self.stack.tool("publish")
        self.stack.apply()
        cluster, nodes = self.stack.directory / "bessemer-cluster", self.stack.outputs["stack"]
        scripts = [self.stack.user_data(instance) for instance in self.stack.instances()]
        self.assertLess(max(map(len, scripts)), 16_384)
        readable = "".join(scripts) + (self.stack.directory / "terraform.tfstate").read_text()
        self.assertNotIn("PRIVATE KEY", readable)
        for name in ("admin.token", "encryption.key"):
            self.assertNotIn((cluster / name).read_text().split()[-1], readable)
        for number, node in enumerate(nodes["nodes"], 1):
            files = self.published(node["secret"])
            self.assertEqual(files["node.key"], (cluster / f"node-{number}/node.key").read_text())
            self.assertNotIn((cluster / "ca.key").read_text(), files.values())

        done = self.stack.tool("publish", "--identity", self.lab.age_key()[0], check=False)
        self.assert_refused(done, "Set restore.encrypted")

        self.stack.tool("init", "--dir=other")
        done = self.stack.tool("publish", "--dir=other", check=False)
        self.assert_refused(done, "the stack has the keys of cluster")

        replace = ["cluster", "add-node", self.stack.ips[1], "--replaces", 2, "--out", cluster]
        self.lab.run("bessemer", *replace)
        self.stack.tool("publish")
        self.assertIn("node_id = 4", self.published(nodes["nodes"][1]["secret"])["bessemer.toml"])

    def test_changes_wait_for_a_roll_which_keeps_volumes_and_interfaces(self):
        before = self.attached()
        newer = self.lab.directory / "newer.deb"
        newer.write_text("the next release")
        self.stack.configure(
            **self.variables | {"package_file": newer},
            node_instance_type="m7i.xlarge",
            node_settings={"log_format": "json"},
            root_volume_gib=40,
        )
        self.assertEqual([name for name in self.stack.planned() if "aws_instance" in name], [])

        self.stack.tool("roll", "1", "--yes")
        after = self.attached()
        self.assertEqual([after[0], after[2]], [before[0], before[2]])
        self.assertNotEqual(after[1][0], before[1][0])
        self.assertEqual(after[1][1:], before[1][1:])
        replaced = self.stack.instances()[1]
        self.assertEqual(replaced["InstanceType"], "m7i.xlarge")
        self.assertIn("BESSEMER_LOG_FORMAT='json'", self.stack.user_data(replaced))

    def test_roll_refuses_while_another_node_is_not_ready(self):
        elb, before = self.lab.aws("elbv2"), self.attached()
        target = {
            "TargetGroupArn": self.stack.outputs["stack"]["target_group_arn"],
            "Targets": [{"Id": self.stack.ips[2], "Port": 8080}],
        }
        elb.deregister_targets(**target)
        self.addCleanup(elb.register_targets, **target)
        done = self.stack.tool("roll", "--yes", check=False)
        self.assert_refused(done, f"other nodes are not ready: {self.stack.ips[2]}")
        done = self.stack.tool("roll", "0", "--yes", check=False)
        self.assert_refused(done, "`stack.py roll 2`")
        self.assert_refused(self.stack.tool("roll", "3", check=False), "there is no instance 3")
        self.assertEqual(self.attached(), before)

    def test_roll_replaces_a_named_node_when_none_is_ready(self):
        elb, before = self.lab.aws("elbv2"), self.attached()
        targets = {
            "TargetGroupArn": self.stack.outputs["stack"]["target_group_arn"],
            "Targets": [{"Id": ip, "Port": 8080} for ip in self.stack.ips],
        }
        elb.deregister_targets(**targets)
        self.addCleanup(elb.register_targets, **targets)
        self.assert_refused(self.stack.tool("roll", "--yes", check=False), "`stack.py roll 0 1 2`")
        self.assertIn("Not waiting", self.stack.tool("roll", "2", "--yes"))
        after = self.attached()
        self.assertEqual(after[:2], before[:2])
        self.assertNotEqual(after[2][0], before[2][0])
        self.assertEqual(after[2][1:], before[2][1:])

    def test_destroy_is_refused(self):
        done = self.stack.tofu("plan", "-destroy", check=False)
        self.assert_refused(done, "prevent_destroy")
        # The plan stops at the addresses, before it reaches their interfaces.
        for retained in ("ebs_volume.data", "eip.node", "eip.egress", "s3_bucket"):
            self.assertIn(f"aws_{retained}", done.stderr)

    def test_bad_variables_are_refused(self):
        self.stack.configure(
            package_file="missing.deb",
            node_count=4,
            client_cidrs=["0.0.0.0/0"],
            zones=["eu-west-1a", "eu-west-1a", "eu-west-1b"],
            node_settings={"admin_token": "x"},
            runners={"media": {"count": 1, "settings": {"log_level": "it's"}}},
            ecr_repositories=["example.com/workers"],
            backup={"recipients": ["not-a-key"]},
            restore={"source": "s3://bucket/backups/"},
        )
        done = self.stack.tofu("plan", "-input=false", check=False)
        for message in (
            "package_file is not an existing",
            "node_count must be 3 or 5",
            "not the whole internet",
            "three different availability zones",
            "User data is not secret",
            "without single quotes",
            "ecr_repositories must have the form",
            "must be age public keys",
            "restore.source must name one backup",
        ):
            self.assert_refused(done, message)


class PoolVariablesTest(StackTest):
    def test_bad_pools_are_refused(self):
        # One plan each, because OpenTofu reports only one error for a variable.
        shutil.copy(MODULE / "variables.tf", self.lab.directory)
        for pool, message in [
            ({"min": 1}, "either count, or max"),
            ({"min": 3, "max": 2}, "either count, or max"),
            ({"count": 1, "max": 2}, "either count, or max"),
            ({"max": 2, "drain_s": -1}, "whole numbers from 0"),
            ({"max": 2, "settings": {"idle_exit_ms": 1}}, "instead of drain_on_stop_ms"),
        ]:
            runners = f"-var=runners={json.dumps({'media': pool})}"
            plan = ["tofu", "plan", "-no-color", f"-var=package_file={self.package}", runners]
            self.assert_refused(self.lab.run(*plan, check=False), message)


class ExistingVpcTest(StackTest):
    """As a child module, in private subnets, with runners and a peer."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.ec2.create_key_pair(KeyName="operator")
        cls.vpc, cls.table = cls.create_vpc("10.7.0.0/16")
        cls.peer, cls.peer_table = cls.create_vpc("10.8.0.0/16")
        cls.subnets = [
            cls.ec2.create_subnet(
                VpcId=cls.vpc, CidrBlock=f"10.7.{index}.0/24", AvailabilityZone=f"eu-west-1{zone}"
            )["Subnet"]["SubnetId"]
            for index, zone in enumerate("abca")
        ]
        cls.stack = Stack(cls.lab, "existing", CALLER)
        cls.configure(cls.stack, cls.subnets[:3])
        cls.stack.apply()

    @classmethod
    def create_vpc(cls, cidr):
        vpc = cls.ec2.create_vpc(CidrBlock=cidr)["Vpc"]["VpcId"]
        return vpc, cls.ec2.create_route_table(VpcId=vpc)["RouteTable"]["RouteTableId"]

    @classmethod
    def configure(cls, stack, subnets):
        vpc = {"id": cls.vpc, "subnet_ids": subnets, "route_table_ids": [cls.table]}
        peer = {"vpc_id": cls.peer, "cidr": "10.8.0.0/16", "route_table_ids": [cls.peer_table]}
        peers = {"shop": peer | {"api_access": True}}
        stack.configure(settings={"package_file": cls.package, "existing_vpc": vpc, "peers": peers})

    def test_nodes_use_the_subnets_and_get_no_public_address(self):
        subnets = [instance["SubnetId"] for instance in self.stack.instances()]
        self.assertEqual(subnets, self.subnets[:3])
        self.assertEqual(self.ec2.describe_addresses()["Addresses"], [])

    def test_peering_has_routes_in_both_directions(self):
        (peering,) = self.ec2.describe_vpc_peering_connections()["VpcPeeringConnections"]
        self.assertEqual(peering["Status"]["Code"], "active")
        for table, cidr in ((self.table, "10.8.0.0/16"), (self.peer_table, "10.7.0.0/16")):
            (found,) = self.ec2.describe_route_tables(RouteTableIds=[table])["RouteTables"]
            routes = {route["DestinationCidrBlock"]: route for route in found["Routes"]}
            connection = routes[cidr]["VpcPeeringConnectionId"]
            self.assertEqual(connection, peering["VpcPeeringConnectionId"])

    def test_ports_are_open_only_to_the_named_networks(self):
        expected = set(BETWEEN_GROUPS)
        for group in ("node", "lb"):
            expected |= {(group, 8080, "10.7.8.0/24"), (group, 8080, "10.8.0.0/16")}
        for group in ("node", "runner"):
            expected |= {(group, 9080, "10.7.9.0/24"), (group, 22, "10.7.10.5/32")}
        self.assertEqual(self.inbound(self.stack.outputs["groups"]), expected)

    def test_runners_are_hardened_and_get_only_their_pools_token(self):
        self.stack.tool("init")
        self.stack.tool("publish")
        stack = self.stack.outputs["stack"]
        accepted = self.published(stack["nodes"][0]["secret"])["runner.tokens"].splitlines()
        for pool, count in (("default", 2), ("media", 1)):
            (group,) = self.lab.aws("autoscaling").describe_auto_scaling_groups(
                AutoScalingGroupNames=[f"prod-runner-{pool}"]
            )["AutoScalingGroups"]
            self.assertEqual(len(group["Instances"]), count)
            template = self.stack.launch_template(f"prod-runner-{pool}")
            self.assertEqual(template["MetadataOptions"]["HttpTokens"], "required")
            self.assertEqual(template["MetadataOptions"]["HttpPutResponseHopLimit"], 1)
            (root,) = template["BlockDeviceMappings"]
            self.assertEqual((root["DeviceName"], root["Ebs"]["Encrypted"]), ("/dev/xvda", True))
            self.assertFalse(template["NetworkInterfaces"][0]["AssociatePublicIpAddress"])

            grants = self.grants(self.stack.outputs["roles"]["runners"][pool])
            grants = {action: arn for action, arn in grants if not action.startswith("ecr:")}
            for action in ("CompleteLifecycleAction", "RecordLifecycleActionHeartbeat"):
                self.assertEqual(grants.pop(f"autoscaling:{action}"), GROUP_ARN + pool)
            self.assertRegex(grants.pop("s3:GetObject"), r"/packages/\*$")
            self.assertEqual(grants, {"secretsmanager:GetSecretValue": stack["pools"][pool]})
            files = self.published(stack["pools"][pool])
            self.assertCountEqual(files, ["runner.toml", "ca.pem", "runner.token"])
            self.assertIn(f"{files['runner.token']} {pool}", accepted)

    def test_runners_have_images_unless_their_pool_names_others(self):
        own = "BESSEMER_CONTAINER_IMAGES='=own:1'"
        for pool, images in (("default", DEFAULT_IMAGES), ("media", own)):
            template = self.stack.launch_template(f"prod-runner-{pool}")
            self.assertIn(images, base64.b64decode(template["UserData"]).decode())

    def test_nodes_size_a_pool_within_its_bounds_and_an_apply_keeps_the_size(self):
        scaling, burst = self.lab.aws("autoscaling"), {"AutoScalingGroupName": "prod-runner-burst"}
        scaling.set_desired_capacity(**burst, DesiredCapacity=3)
        self.stack.tofu(
            "apply", "-auto-approve", "-target=module.bessemer.aws_autoscaling_group.runner"
        )
        sizes = {
            group["AutoScalingGroupName"].removeprefix("prod-runner-"): [
                group[key] for key in ("MinSize", "DesiredCapacity", "MaxSize")
            ]
            for group in scaling.describe_auto_scaling_groups()["AutoScalingGroups"]
        }
        self.assertEqual(sizes, {"burst": [0, 3, 10], "default": [2, 2, 2], "media": [1, 1, 1]})
        (hook,) = scaling.describe_lifecycle_hooks(**burst)["LifecycleHooks"]
        self.assertEqual(hook["LifecycleTransition"], "autoscaling:EC2_INSTANCE_TERMINATING")
        self.assertGreater(100 * hook["HeartbeatTimeout"], 86400 + 75)
        market = self.stack.launch_template("prod-runner-burst")["InstanceMarketOptions"]
        self.assertEqual(market["MarketType"], "spot")
        self.assertNotIn("InstanceMarketOptions", self.stack.launch_template("prod-runner-media"))
        grants = self.grants(self.stack.outputs["roles"]["nodes"][0])
        self.assertEqual(
            {grant for grant in grants if not grant[0].startswith(("s3:", "secretsmanager:"))},
            {("autoscaling:DescribeAutoScalingGroups", "*")}
            | {("autoscaling:SetDesiredCapacity", GROUP_ARN + pool) for pool in sizes},
        )

    def test_runners_may_pull_only_the_named_ecr_repositories(self):
        arn = "arn:aws:ecr:eu-west-1:123456789012:repository/team/workers"
        pulls = ("BatchCheckLayerAvailability", "BatchGetImage", "GetDownloadUrlForLayer")
        grants = self.grants(self.stack.outputs["roles"]["runners"]["media"])
        self.assertEqual(
            {grant for grant in grants if grant[0].startswith("ecr:")},
            {("ecr:GetAuthorizationToken", "*")}
            | {(f"ecr:{action}", arn + below) for action in pulls for below in ("", "/*")},
        )
        script = base64.b64decode(self.stack.launch_template("prod-runner-media")["UserData"])
        self.assertRegex(script.decode(), r"CREDENTIAL_HELPERS='\S+/team/workers=ecr-login'")
        self.assertIn(b"amazon-ecr-credential-helper", script)

    def test_roll_needs_the_address_of_the_module(self):
        self.assert_refused(self.stack.tool("roll", "--yes", check=False), "Set --module")

    def test_subnets_in_two_zones_are_refused(self):
        stack = Stack(self.lab, "two-zones", CALLER)
        self.configure(stack, [*self.subnets[:2], self.subnets[3]])
        self.assert_refused(stack.tofu("plan", check=False), "three different availability zones")
