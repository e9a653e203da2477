"""`bessemer deploy` installs the versions that another tool has locked, or fails."""

import json
import re

import pytest

from project_layout_support import NodeLayoutTest, PythonLayoutTest, project

pytestmark = pytest.mark.slow

LOCKED = '[[package]]\nname = "top"\nversion = "1"\n[[package]]\nname = "gauge"\nversion = "1"\n'
PYLOCK = LOCKED.replace("[[package]]", "[[packages]]")
PIPFILE_LOCK = json.dumps({"default": {name: {"version": "==1"} for name in ("top", "gauge")}})
POETRY = '[tool.poetry.dependencies]\npython = "^3.9"\ntop = "^1"\n'

# In each, `top` needs leaf 1 and, by an override, pinned 2. The project needs leaf 2.
PNPM = """lockfileVersion: '9.0'
overrides: {pinned: 2.0.0}
importers:
  .:
    dependencies:
      leaf: {specifier: ^2, version: 2.0.0}
      top: {specifier: ^1, version: 1.0.0}
packages:
  {leaf@1.0.0: {}, leaf@2.0.0: {}, mac@1.0.0: {os: [darwin]}, pinned@2.0.0: {}, top@1.0.0: {}}
snapshots:
  top@1.0.0:
    dependencies: {leaf: 1.0.0, pinned: 2.0.0}
    optionalDependencies: {mac: 1.0.0}
"""
CLASSIC = """# yarn lockfile v1
leaf@^1:
  version "1.0.0"
leaf@^2:
  version "2.0.0"
mac@1:
  version "1.0.0"
pinned@2.0.0, "pinned@^1":
  version "2.0.0"
top@^1:
  version "1.0.0"
  dependencies:
    leaf "^1"
    pinned "^1"
  optionalDependencies:
    mac "1"
"""
BERRY = """__metadata:
  version: 8
"leaf@npm:^1": {version: 1.0.0, resolution: "leaf@npm:1.0.0"}
"leaf@npm:^2": {version: 2.0.0, resolution: "leaf@npm:2.0.0"}
"mac@npm:1": {version: 1.0.0, resolution: "mac@npm:1.0.0", conditions: os=darwin}
"pinned@npm:2.0.0": {version: 2.0.0, resolution: "pinned@npm:2.0.0"}
"top@npm:^1":
  version: 1.0.0
  resolution: "top@npm:1.0.0"
  dependencies: {leaf: "npm:^1", mac: "npm:1", pinned: "npm:^1"}
  dependenciesMeta: {mac: {optional: true}}
"""
BUN = """{
  "workspaces": {"": {"dependencies": {"leaf": "^2", "top": "^1",},},},
  "overrides": {"pinned": "2.0.0",},
  "packages": {
    "leaf": ["leaf@2.0.0", "", {}],
    "mac": ["mac@1.0.0", "", {"os": "darwin"}],
    "pinned": ["pinned@2.0.0", "", {}],
    "top": ["top@1.0.0", "", {
      "dependencies": {"leaf": "^1", "pinned": "^1"}, "optionalDependencies": {"mac": "1"},
    }],
    "top/leaf": ["leaf@1.0.0", "", {}],
  }
}"""


class Python(PythonLayoutTest):
    def setUp(self) -> None:
        super().setUp()
        self.wheel("top", "gauge")
        self.wheel("gauge", version=2)
        self.wheel("extra")

    def only(self, files: dict[str, str], **package: object) -> None:
        for path in self.work.iterdir():
            path.unlink()
        self.write(files)
        self.manifest(**package)

    def test_locked_versions_are_installed(self) -> None:
        pyproject = project("app", "top")
        for files in [
            {"pyproject.toml": pyproject, "poetry.lock": LOCKED},
            {"pyproject.toml": POETRY, "poetry.lock": LOCKED},
            {"pyproject.toml": pyproject, "pdm.lock": LOCKED},
            {"requirements.txt": "top\nextra", "uv.lock": LOCKED},
            {"pyproject.toml": "[tool.ruff]", "pylock.toml": PYLOCK},
            {"Pipfile": '[packages]\ntop = "*"', "Pipfile.lock": PIPFILE_LOCK},
            {"Pipfile.lock": PIPFILE_LOCK},
            {"Pipfile": '[packages]\ngauge = {version = "<2"}\n[dev-packages]\nnone = "*"'},
        ]:
            with self.subTest(list(files)):
                self.only(files)
                self.deploy()
                self.assertTrue(self.has_gauge(1))
        self.only({"pyproject.toml": pyproject, "poetry.lock": LOCKED})
        self.assertIn("with pip", self.deploy(env=self.pip))
        self.assertTrue(self.has_gauge(1))

    @pytest.mark.nightly("long-operations")
    def test_what_cannot_be_applied_fails_with_a_way_out(self) -> None:
        def locked(*dependencies: str, source: str = "") -> dict[str, str]:
            return {"pyproject.toml": project("app", *dependencies), "poetry.lock": LOCKED + source}

        git = '[package.source]\ntype = "git"\nurl = "https://git.test/gauge"'
        index = '[package.source]\ntype = "legacy"\nurl = "https://index.test/simple"'
        overrides = '[tool.uv]\noverride-dependencies = ["gauge==1"]'
        for files, message in [
            (locked("top", "extra"), "poetry.lock: it is out of date for extra"),
            (locked("gauge>1"), "The versions come from poetry.lock"),
            (locked("top", source=git), "gauge comes from a repository"),
            (locked("gauge", source=index), "gauge comes from the index index.test/simple"),
            ({"pyproject.toml": project("app", "top") + overrides}, "needs uv.lock"),
            ({"Pipfile": '[packages]\ntop = {git = "https://git.test"}'}, "Pipfile:2: "),
            ({"setup.py": "setup(install_requires=['top'])"}, "setup.py: the deploy cannot read"),
            ({"environment.yml": "dependencies: [top]"}, "environment.yml: the deploy cannot"),
            ({"requirements.txt": "gauge==2", "pdm.lock": LOCKED}, "gauge is pinned to 2"),
        ]:
            with self.subTest(message):
                self.only(files)
                self.assertIn(message, self.bessemer("deploy", status=2).stderr)
                self.manifest(dependencies="none")
                self.deploy("--dry-run")
        self.manifest(dependencies="requirements.txt")
        self.deploy()
        self.assertTrue(self.has_gauge(2))


@pytest.mark.nightly("long-operations")
class Node(NodeLayoutTest):
    def setUp(self) -> None:
        super().setUp()
        url = self.serve()
        self.environment |= {"npm_config_offline": "false", "npm_config_registry": url}
        self.publish(url, "leaf", "1.0.0", "1.5.0", "2.0.0", "2.5.0")
        self.publish(url, "pinned", "1.0.0", "2.0.0")
        self.publish(url, "mac", "1.0.0", os=["darwin"])
        needs = {"dependencies": {"leaf": "^1", "pinned": "^1"}}
        needs["optionalDependencies"] = {"mac": "1"}
        self.publish(url, "top", "1.0.0", "1.5.0", scripts={"postinstall": "touch ran"}, **needs)
        self.manifest()
        self.package()

    def package(self, leaf: str = "^2", **keys: object) -> None:
        package = {"dependencies": {"leaf": leaf, "top": "^1"}, "resolutions": {"pinned": "2.0.0"}}
        self.write({"package.json": json.dumps(package | keys)})

    def versions(self) -> dict[str, str]:
        found = {re.fullmatch("(.*)/package.json", k): v for k, v in self.deployed().items()}
        return {
            match[1].replace("node_modules/", ""): json.loads(text)["version"]
            for match, text in found.items()
            if match
        }

    def refusal(self) -> str:
        return self.bessemer("deploy", status=2).stderr

    def test_the_locks_of_other_package_managers_are_applied_unless_outdated(self) -> None:
        expected = {"leaf": "2.0.0", "pinned": "2.0.0", "top": "1.0.0", "top/leaf": "1.0.0"}
        locks = ("pnpm-lock.yaml", PNPM), ("yarn.lock", CLASSIC), ("yarn.lock", BERRY)
        for name, text in *locks, ("bun.lock", BUN):
            with self.subTest(text[:20]):
                self.write({name: text})
                self.package()
                self.deploy()
                self.assertEqual(self.versions(), expected)
                self.assertIn("node_modules/top/ran", self.deployed())
                self.package(leaf="^2.5")
                self.assertIn(f"{name}: it is out of date for leaf", self.refusal())
                self.package(resolutions={"pinned": "1.0.0"})
                self.assertIn(f"{name}: it is out of date", self.refusal())
            (self.work / name).unlink()
        self.write({"bun.lockb": ""})
        self.assertIn("--save-text-lockfile", self.refusal())

    def test_without_a_lock_overrides_are_applied_and_patches_are_refused(self) -> None:
        self.package(pnpm={"overrides": {"leaf": "1.0.0"}, "patchedDependencies": {"jest": "a"}})
        self.deploy()
        self.assertEqual(self.versions(), {"leaf": "1.0.0", "pinned": "2.0.0", "top": "1.5.0"})
        self.package(pnpm={"overrides": {"leaf": "1.0.0"}, "patchedDependencies": {"top@1": "a"}})
        self.assertIn("npm cannot apply patchedDependencies to top", self.refusal())
        self.package(resolutions={"top/leaf": "1.0.0"})
        self.assertIn("the override top/leaf needs a lock file", self.refusal())

    def test_an_outdated_lock_of_npm_is_refused(self) -> None:
        lock = {"packages": {"": {}, "node_modules/leaf": {"version": "2.0.0"}}}
        self.write({"package-lock.json": json.dumps(lock | {"lockfileVersion": 3})})
        self.assertIn("package-lock.json: it is out of date for top", self.refusal())
