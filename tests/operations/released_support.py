"""Reads, writes and compares the lists of the API snapshot, and unpacks released SDKs.

A line of a list is a name and its properties, separated by ` | `.
"""

import json
import os
import pathlib
import re
import shutil
import tarfile
from collections.abc import Iterator
from typing import Any

from testkit import ROOT

SNAPSHOT = ROOT / "tests/compat/api-0.6.0"
RELEASE = SNAPSHOT.name.removeprefix("api-")
APP = SNAPSHOT / "app"
SDKS = ROOT / "tests/compat/sdks"
PYTHON_SDK, NODE_SDK = ROOT / "sdk/python/src/bessemer", ROOT / "sdk/node"
IS_FREEZING = "BESSEMER_FREEZE_API" in os.environ
# In place of a release's number, it selects the SDK of this checkout.
CURRENT = "current"
SEPARATOR = " | "
# The property of a parameter or key that the user must supply.
REQUIRED = "required"
OVERLOAD = re.compile(r"([^#]+)#(\d+)(.*)")
JSON_TYPES = {
    dict: "object",
    list: "array",
    str: "string",
    int: "integer",
    float: "number",
    bool: "boolean",
    type(None): "null",
}

# A name and one of its properties.
Fact = tuple[str, str]


def unpack(release: str, language: str, directory: pathlib.Path) -> pathlib.Path:
    """Writes a released SDK or the `CURRENT` one to `directory/bessemer`, which it returns."""
    if release == CURRENT:
        source = PYTHON_SDK if language == "python" else NODE_SDK
        return shutil.copytree(source, directory / "bessemer")
    with tarfile.open(SDKS / release / f"{language}.tar.gz") as archive:
        for member in filter(tarfile.TarInfo.isfile, archive):
            (directory / member.name).parent.mkdir(parents=True, exist_ok=True)
            (directory / member.name).write_bytes(archive.extractfile(member).read())
    return directory / "bessemer"


def json_facts(name: str, value: Any) -> Iterator[Fact]:
    """The fields of a JSON value with their values, for output that is the same in each run."""
    if isinstance(value, dict):
        yield name, "object"
        for key, item in value.items():
            yield from json_facts(f"{name}.{key}", item)
    else:
        yield name, json.dumps(value)


def type_facts(name: str, value: Any) -> Iterator[Fact]:
    """The fields of a JSON value with their types. The items of an array are named `*`."""
    yield name, JSON_TYPES[type(value)]
    if isinstance(value, dict):
        for key, item in value.items():
            yield from type_facts(f"{name}.{key}", item)
    elif isinstance(value, list):
        for item in value:
            yield from type_facts(f"{name}.*", item)


def released(file: str) -> set[Fact]:
    lines = [line.split(SEPARATOR) for line in (SNAPSHOT / file).read_text().splitlines()]
    return {(name, item) for name, *items in lines for item in items}


def freeze(file: str, current: set[Fact]) -> None:
    lines: dict[str, str] = {}
    for name, item in sorted(current, key=lambda fact: (fact[0], "=" in fact[1], fact[1])):
        lines[name] = f"{lines.get(name, name)}{SEPARATOR}{item}"
    (SNAPSHOT / file).write_text("".join(f"{line}\n" for line in lines.values()))


def is_relaxed(fact: Fact, current: set[Fact]) -> bool:
    """Whether `fact` is a requirement that was dropped, or a bound that was widened."""
    name, item = fact
    if not (bound := re.fullmatch(r"((?:min|max)\w+ )(\S+)", item)):
        return item == REQUIRED
    kind, old = bound[1], float(bound[2])
    now = [float(it[len(kind) :]) for one, it in current if one == name and it.startswith(kind)]
    return all(new <= old if kind.startswith("min") else new >= old for new in now)


def breaking_changes(old: set[Fact], current: set[Fact]) -> list[str]:
    lost = [fact for fact in old - current if not is_relaxed(fact, current)]
    found = [f"{name}: lost `{item}`" for name, item in lost]
    names = {name for name, _ in old}
    for name, item in current - old:
        if item == REQUIRED and name.rpartition(".")[0] in names:
            found.append(f"{name}: newly required")
    return sorted(found)


def overloads(facts: set[Fact]) -> dict[str, dict[int, set[Fact]]]:
    """The facts of each function's overloads by their number, which their names then lack."""
    found: dict[str, dict[int, set[Fact]]] = {}
    for name, item in facts:
        if parts := OVERLOAD.fullmatch(name):
            numbered = found.setdefault(parts[1], {})
            numbered.setdefault(int(parts[2]), set()).add((parts[1] + parts[3], item))
    return found


def renumbered(old: set[Fact], current: set[Fact]) -> set[Fact]:
    """Gives the released overloads their present numbers, if all remain in the same order."""
    numbers, now = {}, overloads(current)
    for function, released_forms in overloads(old).items():
        later, matched = iter(sorted(now.get(function, {}).items())), {}
        for number, facts in sorted(released_forms.items()):
            same = (at for at, form in later if not breaking_changes(facts, form))
            matched[f"{function}#{number}"] = next(same, None)
        if None not in matched.values():
            numbers |= matched

    def rename(name: str) -> str:
        parts = OVERLOAD.fullmatch(name)
        number = parts and numbers.get(f"{parts[1]}#{parts[2]}")
        return f"{parts[1]}#{number}{parts[3]}" if parts and number else name

    return {(rename(name), item) for name, item in old}


def assert_compatible(file: str, current: set[Fact]) -> None:
    if IS_FREEZING:
        freeze(file, current)
    old = released(file)
    assert old, f"{file} is empty"
    changes = breaking_changes(renumbered(old, current), current)
    assert not changes, "\n".join([f"incompatible with {SNAPSHOT / file}:", *changes])
