"""Large arguments and results take shortcuts, which must not change a byte."""

import collections
import json
import math
from typing import Any
from unittest import mock

import pytest

import bessemer
from bessemer import _values
from bessemer._runtime import outcomes
from worker_command_support import WorkerTest

PLAIN = "a" * 5000
TEXTS = [PLAIN, PLAIN + '\\"\n\x7f é😀\\n', PLAIN + "".join(map(chr, range(128)))]
APPLICATION = """
import bessemer

@bessemer.task
def echo(value):
    return value
"""


@pytest.mark.parametrize("text", TEXTS, ids=["plain", "escapes", "all"])
def test_long_text_becomes_the_same_json(text: str) -> None:
    nested = {"args": [{'"': text, "b": [1, None]}, (text,)]}
    for value in text, [1, text], nested, {"a": text, 1: {}, None: 1.5}, [[[[[text]]]]]:
        assert _values.encode(value) == json.dumps(value, ensure_ascii=False, separators=(",", ":"))
        assert outcomes.encode_result(value) == json.dumps(value, ensure_ascii=False).encode()


def test_long_text_does_not_pass_the_slow_encoder() -> None:
    with (
        mock.patch.object(_values, "plain_json", wraps=_values.plain_json) as sending,
        mock.patch.object(outcomes, "plain_json", wraps=outcomes.plain_json) as returning,
    ):
        _values.encode({"tasks": [{"payload": _values.encode({"args": [PLAIN]})}]})
        outcomes.encode_result({"text": PLAIN})
    assert PLAIN not in str(sending.mock_calls + returning.mock_calls)


def test_plain_rows_are_checked_in_one_pass_and_a_problem_keeps_its_path() -> None:
    rows: list[Any] = [{"id": number, "tags": ["é", 0.5, None]} for number in range(100)]
    with mock.patch.object(_values, "find_problem", wraps=_values.find_problem) as find:
        assert find(rows, 0) is None
    assert find.call_count == 1
    assert _values.find_problem([collections.OrderedDict(a=1)], 0) is None
    for wrong, path in (math.nan, "[100]"), ({"a": "\ud800"}, "[100]['a']"), ({1: 1}, "[100]"):
        assert (_values.find_problem([*rows, wrong], 0) or [None])[0] == path
    deep: Any = []
    for _ in range(_values.DEPTH_MAX - 1):
        deep = [deep]
    assert _values.find_problem(deep, 0) is None
    assert _values.find_problem([deep], 0)


@pytest.mark.nightly("long-sdks")
class LargeValues(WorkerTest):
    def test_they_pass_a_worker_alone_and_in_threads(self) -> None:
        (self.work / "tasks.py").write_text(APPLICATION)
        client = bessemer.Client(self.node.url, project=self.project, token=self.token)
        echo = bessemer.function("echo").options(client=client)
        values = [TEXTS[1] * 50, "#1\n", [{"id": number} for number in range(5000)], TEXTS[2]]
        for threads in "1", "4":
            worker = self.start("tasks", "--processes", "1", "--threads", threads).ready()
            handles = [echo.submit(value) for value in values]
            self.assertEqual([handle.result(60) for handle in handles], values)
            self.assertEqual(worker.stop(), 0)
