"""The task settings that sdk/generate writes for the SDKs, the console and the manual."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
ROWS = "sdk/generate/settings.json"
OPENAPI = "crates/wire-core/generated/openapi.json"
PAGES = "crates/console/assets/pages"
RUST_TASKS = "crates/client/src/tasks"
REFERENCE = "docs/reference"
# Python's name, Node's name, and a value. Python's durations are in seconds.
RELEASED = [
    ("retries", "retries", 1),
    ("retry_delay", "retryDelayMs", 2),
    ("retry_delay_max", "retryDelayMaxMs", 3),
    ("timeout", "timeoutMs", 4),
    ("priority", "priority", "high"),
    ("pool", "pool", "gpu"),
    ("memory_mib", "memoryMib", 64),
    ("warm_min", "warmMin", 5),
    ("max_concurrency", "maxConcurrency", 6),
    ("key_concurrency", "keyConcurrency", 7),
    ("rate", "rate", "8/s"),
    ("burst", "burst", 9),
    ("key_rate", "keyRate", "10/m"),
    ("key_burst", "keyBurst", 11),
    ("secrets", "secrets", ["KEY"]),
    ("allow", "allow", ["post:a"]),
]


@pytest.fixture
def checkout(tmp_path):
    for folder in ["sdk/generate", "sdk/python/src", "sdk/node", PAGES, RUST_TASKS, REFERENCE]:
        shutil.copytree(ROOT / folder, tmp_path / folder)
    (tmp_path / OPENAPI).parent.mkdir(parents=True)
    shutil.copy(ROOT / OPENAPI, tmp_path / OPENAPI)
    return tmp_path


def run(checkout, *command):
    env = os.environ | {"PYTHONPATH": "sdk/python/src", "PYTHONDONTWRITEBYTECODE": "1"}
    done = subprocess.run(command, cwd=checkout, env=env, capture_output=True, timeout=60)
    if done.returncode:
        raise RuntimeError(done.stderr.decode())
    return done.stdout


def generate(checkout, *flags):
    run(checkout, sys.executable, "sdk/generate", *flags)


def python_settings(checkout, options):
    (checkout / "job.py").write_text(f"import bessemer\n@bessemer.task(**{options})\ndef f(): ...")
    described = run(checkout, sys.executable, "-m", "bessemer.describe", "job")
    return json.loads(described)["functions"][0]["settings"]


def node_settings(checkout, options):
    source = f'exports.f = require("./sdk/node").task("f", {json.dumps(options)}, () => 1);'
    (checkout / "job.cjs").write_text(source)
    described = run(checkout, "node", "sdk/node/lib/describe.js", "job.cjs")
    return json.loads(described)["functions"][0]["settings"]


def console_request(checkout, previous, values):
    (checkout / PAGES / "package.json").write_text('{"type": "module"}')
    texts = ["file_name", "handler", "runtime", "image", "command", "config", "env", "secrets"]
    arguments = json.dumps([previous, dict.fromkeys(texts, "") | values])
    program = f"""import {{ settingChanges }} from "./{PAGES}/code/changes.js";
        console.log(JSON.stringify(settingChanges(...{arguments})));"""
    return json.loads(run(checkout, "node", "--input-type=module", "-e", program))


def add_row(checkout, **row):
    table = json.loads((checkout / ROWS).read_text())
    table["settings"].append({"help": "Help.", "sdk_note": "Note.", "label": "Label", **row})
    (checkout / ROWS).write_text(json.dumps(table))


def add_api_fields(checkout, **fields):
    document = json.loads((checkout / OPENAPI).read_text())
    body = document["paths"]["/v1/projects/{project}/codes/{code}"]["put"]["requestBody"]
    body["content"]["application/json"]["schema"]["properties"] |= fields
    document["components"]["schemas"]["Code"]["properties"] |= fields
    (checkout / OPENAPI).write_text(json.dumps(document))


def test_released_settings_keep_their_names_and_fields(checkout):
    limits = {"key_concurrency": 7, "rate": "8/s", "burst": 9, "key_rate": "10/m", "key_burst": 11}
    expected = {
        "retries": 1,
        "retry_delay_ms": 2000,
        "retry_delay_max_ms": 3000,
        "timeout_ms": 4000,
        "priority": "high",
        "pool": "gpu",
        "memory_mib": 64,
        "warm_min": 5,
        "concurrency_max": 6,
        "secrets": ["KEY"],
        "allow": ["post:a"],
        "limits": limits,
    }
    assert python_settings(checkout, {name: value for name, _, value in RELEASED}) == expected
    options = {name: value * 1000 if name.endswith("Ms") else value for _, name, value in RELEASED}
    assert node_settings(checkout, options) == expected


def test_a_new_row_reaches_every_client(checkout):
    generate(checkout, "--check")
    add_row(checkout, key="max_gears", path="gears_max", kind="count", bounds=[1, 9])
    add_row(checkout, key="color", path="paint", kind="choice", words=["red", "blue"])
    with pytest.raises(RuntimeError, match="PutCode has no gears_max"):
        generate(checkout)
    add_api_fields(checkout, gears_max={"type": "integer"}, paint={"type": "string"})
    with pytest.raises(RuntimeError, match="out of date"):
        generate(checkout, "--check")
    generate(checkout)

    row = "| `max_gears` | `maxGears` | – | `max_gears` | none | Help. Note. It can be 1 to 9. |"
    assert row in (checkout / REFERENCE / "settings.md").read_text()
    fields = {"gears_max": 3, "paint": "blue"}
    assert python_settings(checkout, {"max_gears": 3, "color": "blue"}) == fields
    assert node_settings(checkout, {"maxGears": 3, "color": "blue"}) == fields
    for settings in (python_settings, node_settings):
        with pytest.raises(RuntimeError, match='must be "?red"? or "?blue'):
            settings(checkout, {"color": "green"})
    assert console_request(checkout, {}, fields).items() >= fields.items()
    emptied = console_request(checkout, {"gears_max": 3}, {"paint": "red"})
    assert emptied["drop_settings"] == ["gears_max"]
    assert not emptied.keys() & fields.keys()


def test_a_new_key_of_the_manifest_reaches_its_table(checkout):
    path = checkout / "sdk/generate/manifest.json"
    schema = json.loads(path.read_text())
    route = schema["properties"]["routes"]["anyOf"][0]["additionalProperties"]
    route["properties"]["color"] = {"enum": ["red", "blue"], "description": "Paint of a_b."}
    path.write_text(json.dumps(schema))
    with pytest.raises(RuntimeError, match="manifest.md is out of date"):
        generate(checkout, "--check")
    generate(checkout)
    routes = (checkout / REFERENCE / "manifest.md").read_text().partition("## Routes")[2]
    assert "| `color` | `red` or `blue` | Paint of `a_b`. |" in routes
