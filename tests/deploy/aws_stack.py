"""The Terraform module, applied by OpenTofu against moto."""

import base64
import json
import os
import pathlib
import shutil
import sys
import unittest

from cloud_support import AWS_ENVIRONMENT, GATEWAY
from package_support import ROOT

MODULE = ROOT / "deploy/terraform/aws"
# The provider puts the account id before this service's host name. As a proxy, moto needs no DNS.
S3_CONTROL = {
    "AWS_ENDPOINT_URL_S3_CONTROL": "http://s3-control.test",
    "HTTP_PROXY": AWS_ENVIRONMENT["AWS_ENDPOINT_URL"],
    "NO_PROXY": GATEWAY,
}
# moto speaks plain HTTP here, and ignores the condition that makes the policy deny only that.
OVERRIDE = """
resource "aws_s3_bucket_policy" "this" {
  policy = replace(data.aws_iam_policy_document.bucket.json, "/*\\"", "/unused/*\\"")
}
"""


class Stack:
    """A copy of the module as the root, or with `root` a configuration that calls ./bessemer."""

    def __init__(self, lab, name, root=None):
        tofu = shutil.which("tofu")
        if not tofu:
            raise unittest.SkipTest("needs OpenTofu")
        self.lab, self.directory = lab, lab.directory / name
        ignored = shutil.ignore_patterns(".terraform*", "*.tfstate*", "*.tfvars", "bessemer-*")
        module = self.directory / ("bessemer" if root else "")
        shutil.copytree(MODULE, module, ignore=ignored)
        (module / "moto_override.tf").write_text(OVERRIDE)
        if root:
            (self.directory / "main.tf").write_text(root)
        # conda-forge files the provider under Terraform's registry.
        plugins = self.directory / "plugins"
        installed = pathlib.Path(tofu).parent.parent / "plugins/registry.terraform.io"
        shutil.copytree(installed, plugins / "registry.opentofu.org", copy_function=os.symlink)
        self.tofu("init", f"-plugin-dir={plugins}")

    def configure(self, **variables):
        text = json.dumps(variables, default=str)
        (self.directory / "terraform.tfvars.json").write_text(text)

    def run(self, *command, **options):
        environment = self.lab.environment | S3_CONTROL
        return self.lab.run(*command, cwd=self.directory, env=environment, **options)

    def tofu(self, command, *arguments, **options):
        return self.run("tofu", command, "-no-color", *arguments, **options)

    def apply(self):
        self.tofu("apply", "-auto-approve", "-input=false", "-parallelism=30")
        outputs = json.loads(self.tofu("output", "-json"))
        self.outputs = {name: output["value"] for name, output in outputs.items()}
        self.ips = [node["ip"] for node in self.outputs["stack"]["nodes"]]

    def planned(self, *arguments):
        """The actions that an apply would take, by address."""
        self.tofu("plan", "-input=false", "-out=plan", *arguments)
        changes = json.loads(self.tofu("show", "-json", "plan"))["resource_changes"]
        actions = {change["address"]: change["change"]["actions"] for change in changes}
        return {name: done for name, done in actions.items() if done not in (["no-op"], ["read"])}

    def tool(self, *arguments, **options):
        return self.run(sys.executable, MODULE / "stack.py", *arguments, **options)

    def instances(self):
        """The running instance of each node."""
        running = [{"Name": "instance-state-name", "Values": ["running"]}]
        found = self.lab.aws("ec2").describe_instances(Filters=running)["Reservations"]
        by_ip = {
            instance["NetworkInterfaces"][0]["PrivateIpAddress"]: instance
            for reservation in found
            for instance in reservation["Instances"]
        }
        return [by_ip[ip] for ip in self.ips]

    def user_data(self, instance):
        attribute = self.lab.aws("ec2").describe_instance_attribute(
            InstanceId=instance["InstanceId"], Attribute="userData"
        )
        return base64.b64decode(attribute["UserData"]["Value"]).decode()

    def launch_template(self, prefix):
        ec2 = self.lab.aws("ec2")
        templates = ec2.describe_launch_templates()["LaunchTemplates"]
        names = [template["LaunchTemplateName"] for template in templates]
        (name,) = (name for name in names if name.startswith(prefix))
        versions = ec2.describe_launch_template_versions(LaunchTemplateName=name)
        return versions["LaunchTemplateVersions"][-1]["LaunchTemplateData"]
