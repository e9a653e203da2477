"""What a job starts: inherited keys, waits whose calls change, and functions without a worker."""

import json
import subprocess
import sys
from typing import Any

import pytest

import bessemer
from testkit import wait_until
from worker_command_support import WorkerTest

PYTHON = """
import json, pathlib, bessemer

@bessemer.task
def echo(value):
    return [value, bessemer.current().key]

@bessemer.task
def collect(results):
    return bessemer.current().key

@bessemer.task(key_concurrency=1)
def tree(depth):
    return tree.invoke(depth - 1) if depth else bessemer.current().key

@bessemer.task
def family():
    waited = bessemer.wait_tasks("each", [echo.call("waited")])
    return [
        *waited,
        echo.submit("submitted").result(),
        echo.invoke("invoked"),
        echo.options(key="globex").invoke("given"),
        bessemer.group([echo.call("member")]).then(collect).submit().result(),
    ]

@bessemer.task
def each():
    items = json.loads(pathlib.Path("items").read_text())
    results = bessemer.wait_tasks("each", [echo.call(item) for item in items])
    bessemer.wait_signal("go")
    return {item: result[0] for item, result in zip(items, results)}
"""
NODE = """
import { readFileSync } from "node:fs";
import { current, group, task, waitSignal, waitTasks } from "bessemer";

export const echo = task("echo", (value) => [value, current().key ?? null]);
export const collect = task("collect", (results) => current().key ?? null);
export const tree = task("tree", { keyConcurrency: 1 }, (depth) =>
  depth ? tree.invoke(depth - 1) : current().key,
);
export const family = task("family", async () => [
  ...(await waitTasks("each", [echo.prepare("waited")])),
  await echo.submit("submitted").result(),
  await echo.invoke("invoked"),
  await echo.options({ key: "globex" }).invoke("given"),
  await group([echo.prepare("member")]).callback(collect).submit().result(),
]);
export const each = task("each", async () => {
  const items = JSON.parse(readFileSync("items"));
  const results = await waitTasks("each", items.map((item) => echo.prepare(item)));
  await waitSignal("go");
  return Object.fromEntries(items.map((item, index) => [item, results[index][0]]));
});
"""
# Each submits before the worker has started, and repeats a submit with its key afterwards.
PYTHON_CLIENT = """
import bessemer
from tasks import collect, echo

try:
    bessemer.function("misspelled").submit()
except bessemer.Rejected as error:
    print(error.code)
keyed = echo.options(idempotency_key="k")
first = keyed.submit("early")
group = bessemer.group([echo.call("member")]).then(collect).submit()
print(echo.options(label="last").invoke("invoked")[0])
print(keyed.submit("early").id == first.id, first.result()[0], group.result() is None)
"""
NODE_CLIENT = """
import { group, remote } from "bessemer";
import { collect, echo } from "./tasks.mjs";

await remote("misspelled").submit().catch((error) => console.log(error.code));
const keyed = echo.options({ idempotencyKey: "k" });
const first = await keyed.submit("early");
const members = await group([echo.prepare("member")]).callback(collect).submit();
console.log((await echo.options({ label: "last" }).invoke("invoked"))[0]);
const isSame = (await keyed.submit("early")).id === first.id;
console.log(isSame, (await first.result())[0], (await members.result()) === null);
"""
OUTBOX = """
import bessemer, sqlalchemy
from bessemer.sqlalchemy import Outbox, outbox_table

engine = sqlalchemy.create_engine("sqlite:///shop")
outbox_table(sqlalchemy.MetaData()).create(engine, checkfirst=True)
outbox = Outbox(engine, sweep=False)

@bessemer.task
def write():
    # A bare connection leaves its rows to a sweeper, which has no task's token.
    with engine.begin() as connection:
        outbox.submit(connection, echo.call("row"))
        outbox.submit(connection, bessemer.group([echo.call("member")]).then(collect))
"""
WRITE = """
from tasks import engine, outbox, write

with engine.begin() as connection:
    outbox.submit(connection, write.options(key="acme").call())
"""
SWEEP = """
import sqlalchemy
from bessemer.sqlalchemy import Outbox

outbox = Outbox(sqlalchemy.create_engine("sqlite:///shop"))
print(*(row.version for row in outbox.rows()), outbox.sweep())
"""
CELERY = """
import bessemer, bessemer.celery, celery

app = celery.Celery("shop")
bessemer.celery.install(app)

@app.task(name="leaf")
def leaf(*_):
    return bessemer.current().key

@app.task(name="root")
def root():
    leaf.delay()
    celery.chain(leaf.s(), leaf.s()).delay()
"""


class ChildrenTest(WorkerTest):
    def setUp(self) -> None:
        super().setUp()
        self.environment["PATH"] = f"{sys.executable.rpartition('/')[0]}:{self.environment['PATH']}"
        (self.work / "tasks.py").write_text(PYTHON)
        self.client = bessemer.Client(self.node.url, project=self.project, token=self.token)

    def function(self, name: str, **options: Any) -> Any:
        return bessemer.function(name).options(client=self.client, **options)

    def tasks(self, query: str = "") -> list[dict[str, Any]]:
        return list(self.ok(self.call("GET", f"{self.v1}/tasks?per_page=100&{query}"))["tasks"])

    def completed(self, count: int, query: str) -> list[dict[str, Any]]:
        query += "&state=complete"
        wait_until(f"{count} tasks are complete", 60, lambda: len(self.tasks(query)) == count)
        return self.tasks(query)

    def check_keys(self) -> None:
        results = self.function("family", key="acme").call().invoke(60)
        inherited = [[value, "acme"] for value in ("waited", "submitted", "invoked")]
        self.assertEqual(results, [*inherited, ["given", "globex"], "acme"])
        shown = {(one["code"], one.get("is_key_inherited")) for one in self.tasks("key=acme")}
        self.assertEqual(shown, {("family", None), ("echo", True), ("collect", True)})
        deletion = bessemer.delete_tasks(key="acme", client=self.client)
        self.assertEqual((deletion.deleted, deletion.kept), (6, {}))
        self.assertEqual([one["key"] for one in self.tasks()], ["globex"])
        # The parent holds the key's only permit while it waits.
        self.assertEqual(self.function("tree", key="acme").call(2).invoke(60), "acme")
        self.assertEqual({one["timeout_ms"] for one in self.tasks()}, {86_400_000})

    def replay(self, items: str) -> Any:
        """Runs `each` for b and c, and gives it these items while it waits for its signal."""
        (self.work / "items").write_text('["b", "c"]')
        handle = self.function("each").submit()
        wait_until("it waits", 60, lambda: handle.status().get("wait", {}).get("name") == "go")
        (self.work / "items").write_text(json.dumps(list(items)))
        handle.signal("go")
        return handle.result(60)

    def check_waits(self) -> None:
        before = len(self.tasks("code=echo"))
        with self.assertRaisesRegex(bessemer.TaskFailed, "each'? had 2 calls, and now has 3"):
            self.replay("abc")
        with self.assertRaisesRegex(bessemer.TaskFailed, "StepError.*each.*call 2 of 2, echo"):
            self.replay("bd")
        self.assertEqual(self.replay("cb"), {"b": "b", "c": "c"})
        self.assertEqual(len(self.tasks("code=echo")), before + 6)

    def check_sdk(self, *client: str) -> None:
        """The client starts before any worker has registered its functions."""
        with subprocess.Popen(
            client, cwd=self.work, env=self.environment, stdout=subprocess.PIPE, text=True
        ) as process:
            try:
                wait_until("the invocation waits", 60, lambda: self.tasks("label=last"))
                self.start("tasks", "--processes", "3").ready()
                output = process.communicate(timeout=120)[0]
            finally:
                process.kill()
        self.assertEqual(output.lower(), "codemissing\ninvoked\ntrue early true\n")
        for task in self.tasks():
            bessemer.TaskHandle(task["id"], client=self.client).delete()
        self.check_keys()
        self.check_waits()


class PythonChildren(ChildrenTest):
    def test_keys_waits_and_unregistered_functions(self) -> None:
        self.check_sdk(sys.executable, "-c", PYTHON_CLIENT)


@pytest.mark.nightly("long-sdks")
class NodeChildren(ChildrenTest):
    def test_keys_waits_and_unregistered_functions(self) -> None:
        self.use_node()
        (self.work / "tasks.mjs").write_text(NODE)
        self.check_sdk("node", "--input-type=module", "-e", NODE_CLIENT)


@pytest.mark.nightly("long-sdks")
class OtherPaths(ChildrenTest):
    def test_an_outbox_row_waits_for_its_function_and_keeps_its_writers_key(self) -> None:
        (self.work / "tasks.py").write_text(PYTHON + OUTBOX)
        self.execute(sys.executable, "-c", WRITE)
        self.assertEqual(self.execute(sys.executable, "-c", SWEEP).stdout, "3 1\n")
        self.start("tasks")
        self.completed(1, "code=write")
        self.assertEqual(self.execute(sys.executable, "-c", SWEEP).stdout, "3 3 2\n")
        codes = [task["code"] for task in self.completed(4, "key=acme")]
        self.assertCountEqual(codes, ["write", "echo", "echo", "collect"])

    def test_celery_calls_and_chains_inherit_the_key(self) -> None:
        (self.work / "shop.py").write_text(CELERY)
        self.start("--celery", "shop:app")
        submit = "import shop; shop.root.apply_async(bessemer={'key': 'acme'})"
        self.execute(sys.executable, "-c", submit)
        for task in self.completed(3, "key=acme&code=leaf"):
            self.assertEqual(self.result(task["id"])["result"], "acme")

    @pytest.mark.slow
    def test_a_wait_that_an_older_sdk_has_begun_keeps_its_children(self) -> None:
        """The SDK of 0.5.0 named the members by position. This attempt ended after the first."""
        begin = """
@bessemer.task(retries=1, retry_delay=0)
def resumed():
    if not bessemer.current().retry:
        journal = bessemer.current()._journal
        key = bessemer.step_key("each")
        member = {**echo.call("a")._task(), "name": "child-0"}
        body = {"name": f"steps-{journal.run}-{key}", "tasks": [member]}
        request = bessemer._operations.create_task_group(body)
        bessemer._io.run(bessemer.current().client._call(bessemer._io.BLOCKING, request))
        raise RuntimeError("upgrade")
    return bessemer.wait_tasks("each", [echo.call("a"), echo.call("b")])
"""
        (self.work / "tasks.py").write_text(PYTHON + begin)
        self.start("tasks").ready()
        self.assertEqual(self.function("resumed").call().invoke(60), [["a", None], ["b", None]])
        self.assertEqual(len(self.tasks("code=echo")), 2)

    def test_a_script_on_a_runner_passes_its_key_on(self) -> None:
        self.put_code("leaf", 'printf %s "$TASK_KEY" > "$RESULT_FILE"')
        submit = """curl -fsS --noproxy '*' -H "Authorization: Bearer $BESSEMER_TOKEN" \
            "$BESSEMER_URL/v1/projects/$BESSEMER_PROJECT/tasks" \
            -d '{"tasks": [{"code": "leaf"}]}' """
        self.put_code("root", submit, allow=["invoke:leaf"])
        self.output("task", "submit", "root", "--key", "acme")
        (leaf,) = self.completed(1, "key=acme&code=leaf")
        self.assertEqual((leaf["result_bytes"], leaf["timeout_ms"]), (4, 86_400_000))
