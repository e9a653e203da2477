"""The commands in the READMEs of `examples/` print what the READMEs say."""

import pathlib
import re
import shlex
import shutil

import pytest

from testkit import ProjectTest

EXAMPLES = pathlib.Path(__file__).resolve().parents[2] / "examples"


@pytest.mark.nightly("long-sdks")
@pytest.mark.online
class Examples(ProjectTest):
    def follow(self, name, *tools):
        for tool in tools:
            if shutil.which(tool) is None:
                self.skipTest(f"{tool} is not installed")
        copy = self.work / name
        shutil.copytree(EXAMPLES / name, copy)
        readme = (copy / "README.md").read_text()
        (script,) = re.findall(r"```sh run\n(.*?)```", readme, re.DOTALL)
        (expected,) = re.findall(r"```text output\n(.*?)```", readme, re.DOTALL)
        self.assertEqual(self.execute("sh", "-ec", script, cwd=copy).stdout, expected)
        # The package must not depend on the folder that it was packed from.
        shutil.rmtree(copy)
        again = self.execute(*shlex.split(script.splitlines()[-1]))
        self.assertEqual("revision 1\n" + again.stdout, expected)

    def test_python(self):
        self.follow("python")

    def test_node(self):
        self.follow("node", "node", "npm")

    def test_ruby(self):
        self.follow("ruby", "ruby", "bundle")
