"""What the tasks of a deployed package import, and in which order."""

import json
import zipfile

import pytest

from package_build_support import BuildTest

DEPENDENCY = {
    "utils/__init__.py": "OWNER = 'dependency'",
    "replaced.py": "OWNER = 'dependency'",
    "dataclasses.py": "raise SyntaxError('an old backport')",
    "hooked.pth": "hooked_lib\nimport sys; sys.hooks = getattr(sys, 'hooks', 0) + 1\n",
    "hooked_lib/hooked/__init__.py": "",
}
PROBE = """
import colorsys, dataclasses, gauge, hooked, json, os, replaced, sys, utils
from importlib.metadata import distributions
if "BESSEMER_DESCRIBING" not in os.environ:
    assert len(list(distributions(name="gauge"))) == 1
FOUND = [utils.OWNER, replaced.OWNER, sys.hooks, hasattr(sys, "is_customized")]
if __name__ == "__main__":
    print(json.dumps(FOUND))
"""
TASKS = """
import bessemer, colorsys, multiprocessing, probe, subprocess, sys

@bessemer.task
def imports():
    assert colorsys.OWNER == "application"
    child = subprocess.check_output([sys.executable, "report.py"], cwd="jobs")
    return [probe.FOUND, probe.json.loads(child)]

@bessemer.task
def square(number):
    return number**2

@bessemer.task
def squares(method):
    with multiprocessing.get_context(method).Pool(1) as pool:
        return pool.map(square, [2, 3]) + pool.map(square.options(priority="high"), [4])
"""
MANIFEST = """
name = "app"
package.modules = ["tasks"]
code.nested.file = "jobs/report.py"
code.module.command = "python3 -m probe"
code.own-path = { file = "probe.py", env = { PYTHONPATH = "lib" } }
"""
# `billing` fails to import without the variable that only deploy and its own function have.
ORDERED = {
    "py": {
        "setup": "import sys; sys.order = ['setup']",
        "billing": "import os; os.environ['BILLING_KEY']",
        "app/tasks": "import bessemer, sys\nsys.order.append('tasks')\n"
        "@bessemer.task\ndef order(event=None):\n    return sys.order\n",
        "plain": "import sys\ndef handler(event, context):\n    return hasattr(sys, 'order')\n",
    },
    "mjs": {
        "setup": "globalThis.order = await Promise.resolve(['setup']);",
        "billing": "process.env.BILLING_KEY.length;",
        "app/tasks": "import { task } from 'bessemer'; order.push('tasks');"
        "export const run = task('order', () => order);",
        "plain": "export const handler = () => 'order' in globalThis;",
    },
}


class Imports(BuildTest):
    def invoke(self, code: str, *payload: str) -> object:
        return json.loads(self.output("code", "invoke", code, *payload))

    @pytest.mark.nightly("long-workers")
    def test_every_python_process_imports_as_in_a_virtual_environment(self) -> None:
        self.wheel("gauge")
        with zipfile.ZipFile(next(self.wheels.iterdir()), "a") as wheel:
            for name, text in DEPENDENCY.items():
                wheel.writestr(name, text)
        self.write(
            {
                "bessemer.app.toml": MANIFEST,
                "requirements.txt": "gauge",
                "tasks.py": TASKS,
                "probe.py": PROBE,
                "jobs/report.py": PROBE,
                "utils.py": "OWNER = 'application'",
                "colorsys.py": "OWNER = 'application'",
                "weights.pth": "import sys; sys.hooks = 99",
                "lib/replaced.py": "OWNER = 'PYTHONPATH'",
                "lib/sitecustomize.py": "import sys; sys.is_customized = True",
            }
        )
        self.assertNotIn("warning", self.bessemer("deploy").stderr)
        found = ["application", "dependency", 1, False]
        self.assertEqual(self.invoke("imports"), [found, found])
        for code in "nested", "module":
            self.assertEqual(json.loads(self.output_of(code)), found)
        with_path = ["application", "PYTHONPATH", 1, True]
        self.assertEqual(json.loads(self.output_of("own-path")), with_path)
        for method in "fork", "spawn":
            self.assertEqual(self.invoke("squares", method), [4, 9, 16])

    def test_another_package_gets_no_hook(self) -> None:
        job = "import os; print(os.environ.get('PYTHONPATH'))"
        self.write({"job.py": job, "a.pth": "import sys; print('ran')", "a-1.dist-info/RECORD": ""})
        self.bessemer("code", "upload", "job", "job.py", "a.pth", "a-1.dist-info")
        self.assertEqual(self.output_of("job"), "None\n")

    def check_order(self, extension: str, last: str) -> None:
        self.write({f"{name}.{extension}": text for name, text in ORDERED[extension].items()})
        manifest = f'name = "app"\npackage.modules = ["setup", "billing", "{last}"]\n'
        self.write({"bessemer.app.toml": manifest + 'code.plain.handler = "plain.handler"\n'})
        self.bessemer("deploy", env={"BILLING_KEY": "test"})
        self.assertIs(self.invoke("plain"), False)
        self.assertRegex(self.output_of("order"), "Cannot import .*billing")
        self.assertEqual(self.invoke("order"), ["setup", "tasks"])

    def test_python_modules_load_in_order(self) -> None:
        self.check_order("py", "app.tasks")

    def test_node_modules_load_in_order(self) -> None:
        self.check_order("mjs", "./app/tasks.mjs")
