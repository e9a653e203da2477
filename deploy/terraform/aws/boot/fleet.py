#!/usr/bin/python3
"""Connects pools to their Auto Scaling groups. Its settings are the variables of machine.env.

On a node, it sets each group's desired capacity from the pool's demand. Every node does so, without
coordination: they compute the same number, and one that cannot read the demand changes nothing.
On a runner, it drains the runner when AWS is about to terminate the instance.
"""

import datetime
import json
import math
import os
import pathlib
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from typing import Any

import boto3

CONFIG = pathlib.Path("/etc/bessemer")
RUNNER_UNIT = "bessemer-runner.service"
HEARTBEAT_S = 60
# Before a spot instance is terminated, its tasks get 30 s to save their work, and are reported.
HAND_OVER_S = 45


def fetch(request: urllib.request.Request, tls: ssl.SSLContext | None = None) -> str:
    handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls)
    with urllib.request.build_opener(*handlers).open(request, timeout=10) as response:
        return str(response.read().decode())


class AutoScaling:
    """The API, with a new client after a failure: one created without credentials gets none."""

    def __init__(self) -> None:
        self.client: Any = None

    def call(self, operation: str, **arguments: object) -> Any:
        client, self.client = self.client, None
        # Debian 12's boto3 reads neither variable itself.
        client = client or boto3.Session().client(
            "autoscaling",
            region_name=os.environ["AWS_REGION"],
            endpoint_url=os.environ.get("AWS_ENDPOINT_URL"),
        )
        response = getattr(client, operation)(**arguments)
        self.client = client
        return response


class Sizing:
    """Grows a group at once, and shrinks it to the highest need of a whole delay."""

    def __init__(self) -> None:
        self.capacity: int | None = None
        self.surplus_since_s = 0.0
        self.needed_max = 0

    def decide(self, group: dict[str, Any], demand: dict[str, int], now_s: float) -> int:
        tags = {tag["Key"]: tag["Value"] for tag in group["Tags"]}
        capacity: int = group["DesiredCapacity"]
        needed = math.ceil(demand["demand_slots"] / int(tags["bessemer:slots"]))
        needed = min(max(needed, int(group["MinSize"])), int(group["MaxSize"]))
        if needed >= capacity:
            self.capacity = None
            # Tasks that run on nodes or on draining instances need no new instance.
            return needed if demand["startable"] else capacity
        # Also after another node's change, which may be for a burst that this one did not see.
        if capacity != self.capacity:
            self.capacity, self.surplus_since_s, self.needed_max = capacity, now_s, needed
        self.needed_max = max(self.needed_max, needed)
        is_due = now_s - self.surplus_since_s >= int(tags["bessemer:scale-in-after-s"])
        return self.needed_max if is_due else capacity


class Scaler:
    interval_s = 15

    def __init__(self) -> None:
        self.aws = AutoScaling()
        self.sizings: dict[str, Sizing] = {}

    def step(self) -> None:
        # A pool that fails loses its history, so its scale-in delay starts again.
        previous, self.sizings = self.sizings, {}
        for line in (CONFIG / "runner.tokens").read_text().splitlines():
            token, pool = line.split()
            sizing = previous.get(pool, Sizing())
            try:
                self.scale(pool, token, sizing)
                self.sizings[pool] = sizing
            except Exception as error:
                print(f"Cannot scale pool {pool}: {error}")

    def scale(self, pool: str, token: str, sizing: Sizing) -> None:
        name = os.environ["GROUP_PREFIX"] + pool
        found = self.aws.call("describe_auto_scaling_groups", AutoScalingGroupNames=[name])
        for group in found["AutoScalingGroups"]:
            if group["MinSize"] == group["MaxSize"]:
                continue
            url = f"{os.environ['NODE_URL']}/v1/pools/{pool}/demand"
            request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"})
            tls = ssl.create_default_context(cafile=CONFIG / "ca.pem")
            demand = json.loads(fetch(request, tls))
            old, new = group["DesiredCapacity"], sizing.decide(group, demand, time.monotonic())
            if new != old:
                self.aws.call(
                    "set_desired_capacity", AutoScalingGroupName=name, DesiredCapacity=new
                )
                print(f"Scaled {name} from {old} to {new} for {demand['demand_slots']} slots")


def metadata(path: str) -> str | None:
    """An item of the instance's metadata, by IMDSv2; None if it does not exist."""
    url = os.environ.get("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://169.254.169.254").rstrip("/")
    lifetime = {"X-aws-ec2-metadata-token-ttl-seconds": "60"}
    token = fetch(urllib.request.Request(f"{url}/latest/api/token", headers=lifetime, method="PUT"))
    session = {"X-aws-ec2-metadata-token": token}
    try:
        return fetch(urllib.request.Request(f"{url}/latest/meta-data/{path}", headers=session))
    except urllib.error.HTTPError as error:
        if error.code != 404:
            raise
        return None


def systemctl(*arguments: str) -> str:
    command = ["systemctl", *arguments, RUNNER_UNIT]
    return subprocess.check_output(command, text=True, timeout=30).strip()


class Drainer:
    """AWS keeps a notice until the instance is gone, so this also works after a reboot."""

    interval_s = 5

    def __init__(self) -> None:
        self.aws = AutoScaling()
        self.heartbeat_due_s = 0.0
        self.has_ended_drain = False
        self.is_released = False

    def step(self) -> None:
        spot = metadata("spot/instance-action")
        is_scaled_in = metadata("autoscaling/target-lifecycle-state") == "Terminated"
        if not spot and not is_scaled_in:
            return
        state = systemctl("show", "--value", "--property=ActiveState")
        if state in ("inactive", "failed"):
            if is_scaled_in and not self.is_released:
                self.report("complete_lifecycle_action", LifecycleActionResult="CONTINUE")
                self.is_released = True
                print("The runner has stopped; released the instance")
        elif state != "deactivating":
            print(f"Draining the runner for {'a spot interruption' if spot else 'scale-in'}")
            systemctl("stop", "--no-block")
        elif spot:
            deadline = datetime.datetime.fromisoformat(json.loads(spot)["time"])
            if deadline.timestamp() - time.time() <= HAND_OVER_S and not self.has_ended_drain:
                print("Ending the drain; the remaining tasks restart on other runners")
                systemctl("kill", "--kill-whom=main", "--signal=TERM")
                self.has_ended_drain = True
        elif time.monotonic() >= self.heartbeat_due_s:
            self.report("record_lifecycle_action_heartbeat")
            self.heartbeat_due_s = time.monotonic() + HEARTBEAT_S

    def report(self, operation: str, **arguments: str) -> None:
        self.aws.call(
            operation,
            AutoScalingGroupName=os.environ["GROUP_PREFIX"] + os.environ["POOL"],
            LifecycleHookName="drain",
            InstanceId=metadata("instance-id"),
            **arguments,
        )


def main() -> None:
    job: Scaler | Drainer = Scaler() if os.environ["ROLE"] == "node" else Drainer()
    while True:
        try:
            job.step()
        except Exception as error:
            print(f"Retrying in {job.interval_s} s: {error}")
        time.sleep(job.interval_s)


if __name__ == "__main__":
    main()
