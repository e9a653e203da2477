"""What deployed applications do with failures and common mistakes, in both SDKs."""

import pytest

from package_build_support import BuildTest
from testkit.wait import wait_until

PYTHON = """import bessemer, logging
@bessemer.task
def report(day):
    if day == "never":
        raise bessemer.PermanentError("no")
    if day == "later":
        raise bessemer.Retry(after="1h")
    if day == "undeclared":
        bessemer.function(day).submit()
    logging.getLogger(__name__).info("reporting")
"""
NODE = """import { PermanentError, Retry, remote, task } from "bessemer";
export const report = task("report", async (day) => {
  if (day === "never") throw new PermanentError("no");
  if (day === "later") throw new Retry("busy", { afterMs: 3600000 });
  if (day === "undeclared") await remote(day).submit();
});
"""
SOURCES = {"py_tasks.py": PYTHON, "js_tasks.mjs": NODE}
SCHEDULE = '[schedules.s]\ncode = "report"\nevery = "1h"\n'


@pytest.mark.nightly("long-sdks")
class Applications(BuildTest):
    def setUp(self):
        super().setUp()
        self.write(SOURCES)

    def deploy(self, module: str, more: str = "", status: int = 0) -> str:
        self.write({"bessemer.app.toml": f'name = "app"\npackage.modules = ["{module}"]\n{more}'})
        return self.bessemer("deploy", status=status).stderr

    @pytest.mark.quick
    def test_each_message_of_a_batch_has_its_own_retry_hint(self):
        for module in SOURCES:
            self.deploy(module)
            for name, good in (f"some-{module}", ["ok"]), (f"all-{module}", []):
                self.bessemer("queue", "post", name, "never", "later", *good)
                self.bessemer("queue", "create", name, "--worker", "report", "--batch", "5")

                def settled(name=name):
                    queue = self.ok(self.call("GET", f"{self.v1}/queues/{name}"))
                    return [queue.get(key) for key in ("size", "buried", "delayed")] == [2, 1, 1]

                wait_until("one message is buried, and one delayed", 60, settled)
                tasks = self.ok(self.call("GET", f"{self.v1}/tasks?label={name}"))["tasks"]
                self.assertEqual(len(tasks), 1)

    def test_a_missing_permission_names_its_remedy(self):
        for module in SOURCES:
            self.deploy(module)
            error = self.bessemer("code", "invoke", "report", "undeclared", status=1).stderr
            self.assertIn("add `invoke:undeclared` to the setting `allow`", error)
            self.assertEqual("export" in error, module.endswith("mjs"))

    def test_info_is_logged_unless_logging_is_configured(self):
        for source, is_logged in [
            (PYTHON, True),
            (f"{PYTHON}logging.root.setLevel('WARNING')", False),
            (f"import logging; logging.basicConfig()\n{PYTHON}", False),
        ]:
            self.write({"py_tasks.py": source})
            self.deploy("py_tasks")
            self.assertEqual("reporting" in self.output_of("report", "1"), is_logged)

    def test_an_unlisted_import_inside_a_function_gets_a_warning(self):
        optional = "    try: import pluggy\n    except ImportError: pass\n"
        self.write({"py_tasks.py": f"{PYTHON}    import csv, pytest, py_tasks\n{optional}"})
        (warning,) = self.deploy("py_tasks").splitlines()
        self.assertIn("py_tasks.py:11: pytest is not in the package", warning)
        self.assertEqual(self.deploy("py_tasks", 'package.dependencies = "none"'), "")

    @pytest.mark.quick
    def test_a_schedule_must_fit_its_function(self):
        for module in SOURCES:
            self.assertIn("toml:3: cannot call report: too few", self.deploy(module, SCHEDULE, 2))
        for args, why in ("[1, 2]", "too many"), ("1", "args is not a list"):
            self.assertIn(why, self.deploy("py_tasks", f"{SCHEDULE}payload.args = {args}", 2))
        self.deploy("py_tasks", f"{SCHEDULE}payload.kwargs.day = 1")

    def test_a_misspelled_module_has_its_line(self):
        for module in "shop.wbe", "wbe.mjs":
            self.assertIn("bessemer.app.toml:2: ", self.deploy(module, status=2))

    def test_the_functions_of_other_environments_are_checked(self):
        other = "[environments.prod]\nfunctions.reprt.retries = 1\n"
        self.assertRegex(self.deploy("py_tasks", other, 2), "toml:4: .*did you mean report")
        self.deploy("py_tasks", f'{other}package.modules = ["other"]')
