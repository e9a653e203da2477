"""How the nodes size a group of 1 to 10 runners with 4 slots each, and a delay of 300 s."""

import runpy

import pytest

from aws_stack import MODULE

TAGS = [
    {"Key": "bessemer:slots", "Value": "4"},
    {"Key": "bessemer:scale-in-after-s", "Value": "300"},
]
# Each step: time, capacity, running tasks, startable tasks, and the expected capacity.
HISTORIES = {
    "grows at once, rounding up": [(0, 1, 4, 4, 2), (1, 2, 4, 5, 3), (2, 3, 4, 9999, 10)],
    "does not grow for tasks that run elsewhere": [(0, 1, 12, 0, 1)],
    "shrinks to the minimum": [(0, 9, 0, 0, 9), (299, 9, 0, 0, 9), (300, 9, 0, 0, 1)],
    "shrinks to the peak": [
        (0, 9, 0, 0, 9),
        (9, 9, 17, 0, 9),
        (300, 9, 0, 0, 5),
        (301, 5, 0, 0, 5),
    ],
    "full use restarts the delay": [(0, 9, 0, 0, 9), (200, 9, 36, 0, 9), (300, 9, 0, 0, 9)],
    "another node's change restarts it": [(0, 5, 0, 0, 5), (300, 9, 0, 0, 9), (600, 9, 0, 0, 1)],
}


@pytest.mark.parametrize("name", HISTORIES)
def test_sizing(name):
    sizing = runpy.run_path(str(MODULE / "boot/fleet.py"))["Sizing"]()
    for now_s, capacity, running, startable, expected in HISTORIES[name]:
        group = {"MinSize": 1, "MaxSize": 10, "DesiredCapacity": capacity, "Tags": TAGS}
        demand = {"demand_slots": running + startable, "startable": startable}
        assert sizing.decide(group, demand, now_s) == expected, now_s
