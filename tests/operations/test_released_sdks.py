"""The SDKs and the manifest keep their released interfaces, and released SDKs keep working."""

import hashlib
import json
import pathlib
import shutil
import sys
import unittest
from collections.abc import Iterator
from typing import Any

from package_build_support import BuildTest
from released_node_api import NodeApi
from released_python_api import PythonApi
from released_support import (
    APP,
    NODE_SDK,
    PYTHON_SDK,
    RELEASE,
    REQUIRED,
    SDKS,
    Fact,
    assert_compatible,
    breaking_changes,
    json_facts,
    renumbered,
    unpack,
)
from testkit import ClusterTest, Node, bessemer, execute, temporary_directory
from testkit.receiver import Receiver, Reply


def schema_facts(name: str, schema: dict[str, Any], root: dict[str, Any]) -> Iterator[Fact]:
    if pointer := schema.get("$ref"):
        schema = root
        for step in pointer.split("/")[1:]:
            schema = schema[int(step) if isinstance(schema, list) else step]
    if schema.keys() <= {"description"}:
        yield name, "any"
    for keyword, value in schema.items():
        match keyword:
            case "type":
                yield from ((name, one) for one in ([value] if isinstance(value, str) else value))
            case "enum":
                yield from ((name, f"={json.dumps(one)}") for one in value)
            case "const":
                yield name, f"={json.dumps(value)}"
            case "minimum" | "maximum" | "minLength" | "maxLength":
                yield name, f"{keyword} {value}"
            case "required":
                yield from ((f"{name}.{key}", REQUIRED) for key in value)
            case "anyOf":
                for one in value:
                    yield from schema_facts(name, one, root)
            case "properties":
                for key, one in value.items():
                    yield from schema_facts(f"{name}.{key}", one, root)
            case "items" | "additionalProperties" if value is not False:
                yield from schema_facts(f"{name}.*", value, root)


class Interfaces(unittest.TestCase):
    def run_in_app(self, *command: object, **variables: str) -> str:
        """Runs a command in a copy of the application that has the current SDKs."""
        with temporary_directory() as work:
            shutil.copytree(APP, work, dirs_exist_ok=True)
            (work / "node_modules").mkdir()
            (work / "node_modules/bessemer").symlink_to(NODE_SDK)
            env = {"PYTHONPATH": str(PYTHON_SDK.parent), **variables}
            return execute(*command, cwd=work, env=env).stdout

    def test_python_names_and_signatures(self) -> None:
        assert_compatible("python-api.txt", PythonApi(PYTHON_SDK).facts)

    def test_node_exports_and_types(self) -> None:
        assert_compatible("node-api.txt", NodeApi(NODE_SDK).facts)

    def test_an_overload_may_be_inserted_but_not_removed_or_reordered(self) -> None:
        def forms(types: str) -> set[Fact]:
            return {(f"task#{n}.x", f"accepts {one}") for n, one in enumerate(types, 1)}

        for now, is_broken in ("CADB", False), ("CA", True), ("BA", True):
            changes = breaking_changes(renumbered(forms("AB"), forms(now)), forms(now))
            self.assertEqual(bool(changes), is_broken, now)

    def test_manifest_keys(self) -> None:
        schema = json.loads(bessemer("deploy", "--schema").stdout)
        assert_compatible("manifest.txt", set(schema_facts("manifest", schema, schema)))

    def test_describe_output(self) -> None:
        facts: set[Fact] = set()
        for language, sdk, command in [
            ("python", PYTHON_SDK, [sys.executable, "-Bm", "bessemer.describe", "tasks"]),
            ("node", NODE_SDK, ["node", "node_modules/bessemer/lib/describe.js", "tasks.mjs"]),
        ]:
            output = json.loads(self.run_in_app(*command, BESSEMER_DESCRIBE_SOURCE=str(APP)))
            self.assertEqual(output["sdk"].pop("path"), str(sdk))
            self.assertRegex(output["sdk"].pop("version"), r"^\d+\.\d+\.\d+")
            output["functions"] = {one.pop("name"): one for one in output["functions"]}
            facts.update(json_facts(language, output))
        assert_compatible("describe.txt", facts)

    def test_django_backend_options(self) -> None:
        modules = "django_jobs", "bessemer.django.setup", "bessemer.django.discover"
        output = json.loads(self.run_in_app(sys.executable, "-Bm", "bessemer.describe", *modules))
        functions = {one["name"]: one["settings"] for one in output["functions"]}
        behavior = json.loads(self.run_in_app(sys.executable, "-B", "django_jobs.py"))
        found = {"functions": functions, "pools": output["pools"], **behavior}
        assert_compatible("django.txt", set(json_facts("django", found)))

    def test_derived_group_names(self) -> None:
        """With other names, a task that is retried after an SDK upgrade would repeat its group."""
        facts: set[Fact] = set()
        path = "/v1/projects/p/task-groups"
        for language, command in [
            ("python", [sys.executable, "-B", "groups.py"]),
            ("node", ["node", "groups.mjs"]),
        ]:
            with Receiver() as server:
                server.script(path, Reply(body=b'{"ids": []}'))
                cases = self.run_in_app(
                    *command, BESSEMER_URL=server.url(""), BESSEMER_PROJECT="p", BESSEMER_TOKEN="t"
                )
                groups = map(json.loads, server.bodies(path))
            for case, group in zip(cases.splitlines(), groups, strict=True):
                members = " ".join(task["name"] for task in group.get("tasks", [])) or "none"
                facts.add((f"{language}: {case}", f"group {group['name']}"))
                facts.add((f"{language}: {case}", f"members {members}"))
        assert_compatible("group-names.txt", facts)


class Checkers(unittest.TestCase):
    """Edits of the released SDKs that the comparison must accept or reject."""

    def changes(self, language: str, edits: list[tuple[str, str, str, str | None]]) -> None:
        """An edit is a file, a text, its replacement, and the names that it breaks, if any."""
        sdk = unpack(RELEASE, language, self.enterContext(temporary_directory()))
        api = {"python": PythonApi, "node": NodeApi}[language]
        before = api(sdk).facts
        for file, old, new, _ in edits:
            text = (sdk / file).read_text() if old else ""
            self.assertIn(old, text)
            (sdk / file).write_text(text.replace(old, new, 1))
        broken = {line.partition(":")[0] for line in breaking_changes(before, api(sdk).facts)}
        self.assertEqual(broken, {name for *_, names in edits for name in (names or "").split()})

    def test_python(self) -> None:
        moved = "class Base(TypedDict, total=False):\n    retries: int | str\n    added: int\n"
        derived = "from ._new import Base\nclass Settings(Base"
        edits = [
            ("_new.py", "", moved, None),
            ("_settings.py", "    retries: int\n", "", None),
            ("_settings.py", "class Settings(TypedDict", derived, None),
            ("_options.py", '"high"]', '"high", "urgent"]', None),
            ("_messages.py", "def ack(self", "def ack(self, added: int = 0", None),
            ("_schemas.py", "class Task(TypedDict):", "class Task(TypedDict):\n    new: int", None),
            ("__init__.py", '    "Client",\n', "", "Client"),
            ("_settings.py", "    warm_min: int\n", "", "Settings.warm_min BatchSettings.warm_min"),
            ("_options.py", "unique: str | int", "unique: str", "CallOptions.unique"),
            ("_messages.py", "def bury(self", "def bury(self, new: int", "Message.bury.new"),
            ("_messages.py", "self.deliveries", "self.count", "Message.deliveries"),
            ("_messages.py", "(self, delay", "(self, *, delay", "Message.release.delay"),
            ("_queues.py", "count: int = 1", "count: int = 2", "Queue.reserve.count"),
            ("_queues.py", "]) -> str:", "]) -> str | None:", "Queue.post"),
            ("_errors.py", "NotApplied(Unavailable)", "NotApplied(Error)", "NotApplied"),
        ]
        self.changes("python", edits)

    def test_python_hooks_and_integrations(self) -> None:
        celery, install = "celery/__init__.py", "celery.install"
        edits = [
            (celery, "    *,\n", "    *,\n    added: int = 0,\n", None),
            ("hooks.py", "    attempt: Attempt\n", "    attempt: Attempt\n    new: int\n", None),
            (celery, "    results: bool | None = None,\n", "", f"{install}.results"),
            (celery, "lost: bool = False", "lost: bool = True", f"{install}.rerun_lost"),
            (celery, 'Literal["redis", ', "Literal[", f"{install}.priorities"),
            ("hooks.py", "    tracestate: str | None\n", "", "CallInfo.tracestate"),
            ("hooks.py", "(hook: Start)", "(hook: Start, new: int)", "hooks.on_start.new"),
            ("django/__init__.py", "using: str |", "using:", "django.submit_on_commit.using"),
            ("flask.py", "(app: flask.Flask)", "(*, app: flask.Flask)", "flask.install.app"),
            ("sentry.py", "install()", "install(new: str)", "sentry.install.new"),
        ]
        self.changes("python", edits)

    def test_node(self) -> None:
        types, settings = "lib/api.d.ts", "lib/task-settings.d.ts"
        priority = 'export type Priority = "low" | "medium" | "high"'
        edits = [
            ("lib/new.d.ts", "", f'{priority} | "urgent";', None),
            (types, priority, 'export type { Priority } from "./new.js"', None),
            (settings, "retries?: number;", "retries?: number | string; added?: number;", None),
            (types, "ack()", "added(value: number): void; ack(added?: number)", None),
            (types, "{ delayMs?: number }", "{ delayMs?: number; added?: number }", None),
            (settings, "warmMin?: number;", "", "TaskSettings.warmMin"),
            (types, "ReserveOptions {", "ReserveOptions { more: number;", "ReserveOptions.more"),
            (types, "bury()", "bury(added: number)", "Message.bury.1"),
            (types, "url?: string |", "url?:", "ClientOptions.url"),
            (types, "current(): Attempt", "current(): Attempt | null", "current.return"),
            ("lib/schemas.d.ts", "  lost: boolean", "  lost?: boolean", "schemas.Attempt.lost"),
            ("lib/index.js", "  remote,\n", "", "remote"),
            ("lib/queue.js", " info(", " status(", "Queue.info"),
        ]
        self.changes("node", edits)

    def test_node_hooks(self) -> None:
        types = "lib/api.d.ts"
        edits = [
            ("lib/hooks.js", "  onStart:", "  added() {},\n  onStart:", None),
            (types, "interface CallInfo {", "interface CallInfo { readonly added: number;", None),
            ("lib/hooks.js", "  aroundCall:", "  aroundTask:", "hooks"),
            (types, "  readonly tracestate?: string;", "", "CallInfo.tracestate"),
            (types, "Around<never>)", "Around<never>, added: number)", "Hooks.remove.2"),
        ]
        self.changes("node", edits)

    def test_a_bound_may_only_widen(self) -> None:
        old = {("key", "minimum 1"), ("key", "maximum 9")}
        for low, high, count in (0, 10, 0), (2, 9, 1), (1, 8, 1):
            new = {("key", f"minimum {low}"), ("key", f"maximum {high}")}
            self.assertEqual(len(breaking_changes(old, new)), count)


class EmbeddedSdks(BuildTest):
    """The current CLI deploys an application with a released SDK, and the current node runs it."""

    release = RELEASE

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        (key := owner.directory / "encryption.key").write_text("5a" * 32)
        key.chmod(0o600)
        return owner.start_cluster(1, encryption_key_file=str(key))

    def sdk_version(self) -> str:
        return self.release

    def application(self) -> pathlib.Path:
        return APP

    def test_python(self) -> None:
        sdk = unpack(self.release, "python", self.outside / "released")
        self.environment["PYTHONPATH"] = str(sdk.parent)
        self.deploy_and_run("python", sorted(sdk.glob("*.py")))

    def test_node(self) -> None:
        sdk = unpack(self.release, "node", self.work / "node_modules")
        self.deploy_and_run("node", sorted(sdk.glob("lib/*.js")))

    def deploy_and_run(self, language: str, sources: list[pathlib.Path]) -> None:
        digest = hashlib.sha256(b"".join(path.read_bytes() for path in sources)).hexdigest()
        sdk = f"{self.sdk_version()} {digest}"
        shutil.copytree(self.application(), self.work, dirs_exist_ok=True)
        self.bessemer("secret", "set", "API_KEY", stdin="value")
        self.bessemer("deploy", "--env", language)
        # From here on, only the deployed zip has the SDK.
        shutil.rmtree(sources[0].parent)

        code = self.ok(self.call("GET", f"{self.v1}/codes/every-setting"))
        self.assertEqual((code["retries"], code["limits"]["key_rate"]), (3, "20/m"))
        self.assertEqual(json.loads(self.output("code", "invoke", "start", "21")), sdk)
        reports = []
        for _ in range(3):
            path = f"{self.v1}/queues/reports/reservations"
            messages = self.ok(self.call("POST", path, {"count": 1, "wait_ms": 25_000}))["messages"]
            self.assertTrue(messages, self.call("GET", f"{self.v1}/tasks").body)
            reports.append(json.loads(messages[0]["body"]))
        expected = [["task", 21, sdk], ["group", [2, "failed", 6], sdk], ["message", 21, sdk]]
        self.assertCountEqual(reports, expected)

        (group,) = self.ok(self.call("GET", f"{self.v1}/task-groups"))["groups"]
        self.ended(group["callback"]["task"])
        self.put_code("double", 'echo 4 > "$RESULT_FILE"')
        self.bessemer("task", "group", "retry", group["name"], "--wait")
        messages = self.ok(self.call("POST", path, {"count": 9, "wait_ms": 25_000}))["messages"]
        self.assertIn(["group", [2, 4, 6], sdk], [json.loads(one["body"]) for one in messages])


class StoredSdks03(EmbeddedSdks):
    """Stored packages contain the SDKs of earlier releases, and their waiting tasks must run."""

    release = "0.3.0"

    def application(self) -> pathlib.Path:
        return SDKS / "app"


class StoredSdks04(StoredSdks03):
    release = "0.4.0"


class StoredSdks05(StoredSdks03):
    release = "0.5.0"
