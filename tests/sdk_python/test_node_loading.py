"""`bessemer worker` loads what `node` loads, and finds every task that the exports hold."""

import shutil
from typing import Any

import pytest

from worker_command_support import WorkerTest

IMPORT = 'import { task } from "bessemer";\n'
REQUIRE = 'const { task } = require("bessemer");\n'
TRACING = """
console.log('{"functions": "patched"}');
process.stdout.write("tracing is on");
process.on("exit", () => require("node:fs").writeSync(1, "tracing is off"));
"""
# Like ts-node, it compiles for `require` only.
TS_HOOK = r"""
for (const extension of [".ts", ".tsx"]) {
  require.extensions[extension] = (module, file) =>
    module._compile(require("node:fs").readFileSync(file, "utf8").replace(/: number/g, ""), file);
}
"""
NESTED = """
const named = (name) => task(name, () => name);
export const jobs = {
  plain: named("plain"),
  mail: { "send.now": named("dotted") },
  list: [named("listed")],
  map: new Map([[1, named("mapped")]]),
  twin: task("direct", () => "twin"),
  get lazy() { process.exit(9); },
};
jobs.self = jobs;
export class Reports { static daily = named("static"); }
export const direct = named("direct");
"""


@pytest.mark.nightly("long-sdks")
class Loading(WorkerTest):
    def setUp(self) -> None:
        super().setUp()
        self.use_node()
        (self.work / "tasks.mjs").unlink()

    def write(self, files: dict[str, str]) -> None:
        for name, text in ({"package.json": "{}"} | files).items():
            (self.work / name).parent.mkdir(parents=True, exist_ok=True)
            (self.work / name).write_text(text)

    def run_task(self, code: str, *args: object) -> Any:
        return self.result(self.submit(code, *args))

    @pytest.mark.quick
    def test_nested_tasks_beside_a_module_without_any_and_a_preload_that_prints(self) -> None:
        self.write({"jobs.mjs": IMPORT + NESTED, "types.mjs": "", "tracing.cjs": TRACING})
        self.start("jobs.mjs", "types.mjs", NODE_OPTIONS="--require ./tracing.cjs").ready()
        names = ["plain", "dotted", "listed", "mapped", "static", "direct"]
        tasks = [self.submit(name) for name in names]
        self.assertEqual([self.result(task) for task in tasks], names)

    def test_a_require_hook_compiles_typescript(self) -> None:
        twice = 'exports.twice = task("twice", (n: number) => require("./util").factor * n);'
        self.write(
            {
                "hook.cjs": TS_HOOK,
                "src/tasks.ts": REQUIRE + twice,
                "src/util.ts": "const factor: number = 2; exports.factor = factor;",
                "src/mail.tsx": REQUIRE + 'exports.default = task("mail", (n: number) => n);',
            }
        )
        self.start("src/mail.tsx", "src/tasks.ts", NODE_OPTIONS="--require ./hook.cjs").ready()
        self.assertEqual([self.run_task("twice", 4), self.run_task("mail", 1)], [8, 1])

    def test_folders_with_the_sdk_of_their_workspace_member(self) -> None:
        self.write(
            {
                "apps/worker/jobs/index.js": REQUIRE + 'exports.one = task("one", () => 1);',
                "apps/worker/mail/package.json": '{"main": "lib/main.mjs"}',
                "apps/worker/mail/lib/main.mjs": IMPORT + 'export default task("two", () => 2);',
            }
        )
        (self.work / "node_modules").rename(self.work / "apps/worker/node_modules")
        self.start("apps/worker/jobs", "apps/worker/mail/").ready()
        self.assertEqual([self.run_task("one"), self.run_task("two")], [1, 2])

    def test_an_error_names_what_is_not_a_module(self) -> None:
        self.write({"jobs.rb": "", "mail.tsx": "export const mail = <p />;"})
        shutil.copy("/bin/true", self.work / "server")
        del self.environment["PYTHONPATH"]
        for module, message in [
            ("jobs.rb", "jobs.rb is not a Python or Node module"),
            ("server", "`bessemer worker -- COMMAND`"),
            ("mail.tsx", 'Unknown file extension ".tsx"'),
            ("jbos", "jbos is not the path of a Node module"),
        ]:
            refused = self.bessemer("worker", module, token=self.worker_token, status=2)
            self.assertIn(message, refused.stderr)

    def test_reload_follows_imports_out_of_the_directory(self) -> None:
        values = {
            "packages/value/value.js": "module.exports = 1;",
            "packages/plain/index.js": "module.exports = 1;",
            "shared/rate.cjs": "module.exports = 1;",
            "shared/limit.json": "1",
        }
        self.write(
            values
            | {
                "packages/value/package.json": '{"main": "value.js"}',
                "apps/worker/tasks.cjs": REQUIRE + 'exports.sum = task("sum", () => sum);\n'
                'const sum = require("@shop/value") + require("../../shared/rate.cjs") +\n'
                '  require("../../shared/limit") +\n'
                '  require("node:module").createRequire(__filename)("plain");',
            }
        )
        root, self.work = self.work, self.work / "apps/worker"
        (self.work / "node_modules/@shop").mkdir(parents=True)
        (self.work / "node_modules/@shop/value").symlink_to(root / "packages/value")
        (root / "node_modules/plain").symlink_to("../packages/plain")
        worker = self.start("tasks.cjs", "--app=shop", "--reload").ready()
        for count, (name, text) in enumerate(values.items(), 1):
            (root / name).write_text(text.replace("1", "2"))
            worker.ready(1 + count)
            self.assertEqual(self.run_task("sum"), 4 + count)
