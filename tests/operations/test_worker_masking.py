"""What a reader of the project sees of a worker's credentials."""

import json

from worker_command_support import WorkerTest

PYTHON = """
import os, pathlib, bessemer

assert not os.path.exists("broken") or "BESSEMER_DESCRIBING" in os.environ, os.environ["API_KEY"]
LOADED = pathlib.Path(".env").read_text().split("=")[1]
TEXT = " ".join([*map(os.environ.get, ["DATABASE_URL", "API_KEY", "PGPASSWORD"]), LOADED])

@bessemer.task
def leak():
    print(TEXT)
    raise RuntimeError(TEXT)

@bessemer.task
def result():
    bessemer.current().progress(1, "x" * 1020 + os.environ["API_KEY"])
    return TEXT
"""
NODE = """
import { readFileSync } from "node:fs";
import { current, task } from "bessemer";

const { DATABASE_URL, API_KEY, PGPASSWORD } = process.env;
const loaded = readFileSync(".env", "utf8").split("=")[1];
const text = [DATABASE_URL, API_KEY, PGPASSWORD, loaded].join(" ");
export const leak = task("leak", () => {
  console.log(text);
  throw new Error(text);
});
export const result = task("result", async () => {
  await current().progress(1, "x".repeat(1020) + API_KEY);
  return text;
});
"""
VARIABLES = {
    "DATABASE_URL": "postgres://app:pw9@db/shop",
    "API_KEY": "k3y-of-the-worker",
    "PGPASSWORD": "postgres",
}
MASKED = "postgres://app:***@db/shop *** postgres ***"


class Masking(WorkerTest):
    def check(self, module: str) -> None:
        (self.work / ".env").write_text("MAIL_PASSWORD=l0aded-at-import")
        self.start(module, **VARIABLES).ready()
        task = self.submit("leak")
        ended = self.ended(task)
        log = self.output("task", "logs", task)
        for text in log, ended["message"], ended["error"]["message"], ended["error"]["traceback"]:
            self.assertIn(MASKED, text)
        self.assertNotRegex(log + json.dumps(ended), "pw9|k3y|l0aded")
        task = self.submit("result")
        self.assertEqual(self.result(task), " ".join([*VARIABLES.values(), "l0aded-at-import"]))
        # The limit of a progress message would have cut the key.
        self.assertEqual(self.ended(task)["message"], "x" * 1020 + "***")

    def test_python(self) -> None:
        (self.work / "tasks.py").write_text(PYTHON)
        self.check("tasks")

    def test_node(self) -> None:
        self.use_node()
        (self.work / "tasks.mjs").write_text(NODE)
        self.check("tasks.mjs")

    def test_the_error_of_a_start(self) -> None:
        (self.work / "tasks.py").write_text(PYTHON)
        (self.work / "broken").touch()
        (self.work / ".env").write_text("A=b")
        worker = self.start("tasks", **VARIABLES).prints("did not start")
        self.assertIn("AssertionError: ***", worker.output())
