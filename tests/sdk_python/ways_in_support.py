"""Submits a job with each option of the generated table, and compares it with a direct submit."""

import json
import os
import unittest
from collections.abc import Callable
from typing import Any, NamedTuple
from unittest import mock

import bessemer
from bessemer._task_options import REFUSALS, TASK_OPTION_KINDS
from outbox_support import submitted
from testkit import wait_until

HOUR_MS = 3_600_000
PARENT = f"00-{'1' * 32}-{'2' * 16}-01"
# What only says where and when a task was created.
ORIGIN = ("id", "early_id", "schedule", "slot_at_ms", "group", "group_index", "started_by")


def samples(tag: str) -> dict[str, dict[str, Any]]:
    """For each option, a value together with the options that it needs."""
    return {
        "key": {"key": tag},
        "delay": {"delay": 7200},
        "expires": {"expires": 10800},
        "unique": {"unique": tag},
        "replace": {"unique": tag, "replace": True},
        "supersede": {"unique": tag, "supersede": 0},
        "cost": {"cost": 7},
        "delay_max": {"unique": tag, "replace": True, "delay_max": 3600},
        "reference": {"reference": tag},
        "once": {"once": tag},
        "accept_unknown": {"accept_unknown": True},
        "priority": {"priority": "high"},
        "pool": {"pool": "far"},
        "timeout": {"timeout": 77},
        "label": {"label": tag},
        "traceparent": {"traceparent": PARENT},
        "tracestate": {"traceparent": PARENT, "tracestate": "vendor=1"},
    }


class Way(NamedTuple):
    submit: Callable[[str, dict[str, Any], str], object]
    """Gets the function's name, the options, and the job's only argument."""
    refusals: str | None = None
    """Its name in the table."""
    direct: Callable[[dict[str, Any], str], dict[str, Any]] = lambda options, tag: options
    """The options of the direct submit that it equals."""
    options: tuple[str, ...] = tuple(TASK_OPTION_KINDS)
    is_local: bool = True
    """Whether this process sends its requests."""


def of_call(submit: Callable[[Any], object], refusals: str | None = None, **more: Any) -> Way:
    def submit_call(code: str, options: dict[str, Any], tag: str) -> None:
        submit(bessemer.function(code).options(**options).call(tag))

    return Way(submit_call, refusals, **more)


def of_callback(submit: Callable[[Any], object]) -> Way:
    def submit_group(code: str, options: dict[str, Any], tag: str) -> None:
        submit(bessemer.group([]).then(bessemer.function(code).options(**options), tag))

    return Way(submit_group, "Callback")


DIRECT = of_call(bessemer.Call.submit)


def reason(way: Way, options: dict[str, Any]) -> str | None:
    refused = REFUSALS.get(way.refusals, {}).items()
    return next((why for field, why in refused if field.removesuffix("_ms") in options), None)


def comparable(task: dict[str, Any], tag: str) -> dict[str, Any]:
    """Without the arguments, by which the task was found, and with its times in hours."""
    ignored = (*ORIGIN, "payload", "arguments")
    job = {name: value for name, value in task.items() if name not in ignored}
    if job["label"] == task.get("group"):  # The default of a callback.
        job["label"] = ""
    for name in job.keys() & {"created_at_ms", "delayed_until_ms", "expires_at_ms"}:
        job[name] = round((task[name] - task["created_at_ms"]) / HOUR_MS)
    return json.loads(json.dumps(job).replace(tag, "TAG"))


class Matrix(unittest.TestCase):
    """The project needs the function `job`, which no worker runs."""

    maxDiff = None

    def submit_cell(self, way: Way, option: str, through: Way) -> str:
        """Returns the argument of the job."""
        tag = os.urandom(8).hex()
        code, options = "ways.absent" if option == "accept_unknown" else "job", samples(tag)[option]
        if why := reason(through, options):
            with self.assertRaises(ValueError) as caught:
                through.submit(code, options, tag)
            self.assertEqual(str(caught.exception), why)
            return ""
        if options.get("replace"):
            bessemer.function(code).options(unique=tag).submit("replaced")
        options = options if through is way else way.direct(options, tag)
        encode = bessemer.Client._encode
        with mock.patch.object(bessemer.Client, "_encode", autospec=True) as spy:
            spy.side_effect = encode
            through.submit(code, options, tag)
        if through.is_local and option in options:
            # GetTask does not show every option.
            self.assertIn(option, str([call.args[2] for call in spy.call_args_list]))
        return tag

    def check_ways(self, ways: dict[str, Way]) -> None:
        self.assertEqual(samples("").keys(), TASK_OPTION_KINDS.keys(), "an option needs a sample")
        cells, expected = {}, {}
        for name, way in ways.items():
            for option in way.options:
                if tag := self.submit_cell(way, option, way):
                    if (way.direct, option) not in expected:
                        expected[way.direct, option] = self.submit_cell(way, option, DIRECT)
                    cells[name, option] = tag, expected[way.direct, option]
        tasks = self.tasks_of({tag for pair in cells.values() for tag in pair})
        for (name, option), pair in cells.items():
            found, direct = (comparable(tasks[tag], tag) for tag in pair)
            self.assertEqual(found, direct, f"{name} with {option}")
            if option == "once":
                again = bessemer.function("job").options(once=pair[0]).submit()
                self.assertEqual(again.id, tasks[pair[0]]["id"], name)

    def tasks_of(self, tags: set[str]) -> dict[str, dict[str, Any]]:
        """Schedules and workers create their tasks a little later."""
        found, seen = {}, []

        def has_all() -> bool:
            seen.extend(new := submitted(len(seen)))
            for task in (one for one in new if one["code"] in ("job", "ways.absent")):
                found.update((tag, task) for tag in tags if tag in task["payload"])
            return found.keys() == tags

        wait_until("every job exists", 60, has_all)
        return found
