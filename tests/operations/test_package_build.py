"""The zip that `bessemer deploy` builds: files, dependencies and the SDK."""

import functools
import http.server
import json
import platform
import shutil
import threading
import venv

import pytest

from package_build_support import BuildTest

OTHER, OTHER_CPU = ("aarch64", "arm64") if platform.machine() == "x86_64" else ("x86_64", "x64")
OTHER_TAG = f"cp39-cp39-manylinux2014_{OTHER}"
UNCHANGED = "0 created, 0 updated"
TASKS = "import bessemer, top\n@bessemer.task\ndef hello():\n    return top.TAG\n"


class Files(BuildTest):
    def test_private_files_stay_out_and_a_copy_is_unchanged(self):
        self.manifest(exclude=["tests/", "!.env", "!keep.log"])
        kept = ["job.sh", "env/settings.py", "keep.log"]
        private = [".env", "a/.env.prod", "prod.env", "a/.git/config", "py/pyvenv.cfg", ".npmrc"]
        other = ["tests/a", "b/__pycache__/a.pyc", "node_modules/a/a.js", "a.log", "ignored"]
        self.write(dict.fromkeys(kept + private + other, "x") | {".bessemerignore": "ignored\r\n"})
        (self.outside / ".env").write_text("A=b")
        (self.work / "settings").symlink_to(self.outside / ".env")
        (self.work / "link").symlink_to("job.sh")
        self.bessemer("deploy")
        self.assertCountEqual(self.deployed(), [*kept, "link", ".bessemerignore"])

        copy = self.outside / "copy"
        shutil.copytree(self.work, copy, symlinks=True, copy_function=shutil.copyfile)
        (copy / "job.sh").chmod(0o600)
        (copy / "empty").mkdir()
        self.assertIn(UNCHANGED, self.output("deploy", cwd=copy))

    def test_a_plain_upload_warns_about_missing_dependencies(self):
        def warnings(*files: str) -> str:
            return self.bessemer("code", "upload", "plain", *files).stderr

        self.write({"main.py": "", "requirements.txt": "\ufeff# none\r\n"})
        self.assertEqual(warnings("."), "")
        self.write({"requirements.txt": "top"})
        for path in (".", "main.py"):
            self.assertIn("requirements.txt lists dependencies", warnings(path))
        self.write({"vendor/top-1.dist-info/METADATA": ""})
        self.assertEqual(warnings("."), "")
        self.write({"index.js": "", "package.json": '{"dependencies": {"a": "1"}}'})
        self.assertIn("package.json lists dependencies", warnings("index.js"))


class Python(BuildTest):
    def installers(self) -> dict[str, dict[str, str]]:
        """The variables that select each installer, with a cache of its own."""
        venv.create(bare := self.outside / "bare", symlinks=True)
        return {"pip": {}, "uv": {"VIRTUAL_ENV": str(bare), "XDG_CACHE_HOME": str(bare / "cache")}}

    def test_dependencies_are_cached_and_the_sdk_is_never_fetched(self):
        self.wheel("top", "bessemer")
        self.wheel("bessemer", version=99)
        self.manifest(modules=["tasks"])
        lists = {"requirements.txt": "\ufeffbessemer==99\r\n-r base.txt\r\n", "base.txt": "top"}
        self.write({"tasks.py": TASKS, **lists})
        self.assertIn("with pip", self.bessemer("deploy").stderr)
        self.assertEqual(json.loads(self.output("code", "invoke", "hello")), "py3-none-any")
        self.assertNotIn("bessemer.py", self.deployed())
        self.assertIsNone(self.architecture())

        self.write({"tasks.py": TASKS + "import iniconfig\n"})
        report = self.bessemer("deploy").stderr
        self.assertNotIn("installing", report)
        self.assertRegex(report, "tasks.py:5: .*iniconfig.* is not in the package")

    @pytest.mark.nightly("long-operations")
    def test_both_installers_build_the_same_zip_for_another_platform(self):
        marker = f'leaf; python_version == "3.9" and platform_machine == "{OTHER}"'
        self.wheel("top", marker, "bessemer", tag=OTHER_TAG)
        self.wheel("top", tag=f"py3-none-manylinux2014_{platform.machine()}")
        self.wheel("leaf")
        self.manifest(modules=["tasks"], platform=OTHER, python_version="3.9")
        local_only = f"assert top.TAG != {OTHER_TAG!r}\n"
        project = '[project]\nname = "app"\ndependencies = ["top"]\n'
        self.write({"tasks.py": TASKS + local_only, "pyproject.toml": project})
        for tool, env in self.installers().items():
            done = self.bessemer("deploy", env=env)
            self.assertIn(f"with {tool}", done.stderr)
            files = self.deployed()
            self.assertIn(OTHER_TAG.encode(), files["top.py"])
            self.assertIn("leaf.py", files)
            self.assertEqual(self.architecture(), OTHER)
        self.assertIn(UNCHANGED, done.stdout)

    @pytest.mark.nightly("long-operations")
    def test_a_missing_wheel_is_traced_to_its_line(self):
        self.wheel("fine")
        self.wheel("top", "middle")
        self.wheel("middle", "leaf")
        self.wheel("leaf", tag="py3-none-macosx_11_0_arm64")
        self.manifest()
        self.write({"requirements.txt": "# comment\nfine\n\ntop==1\n"})
        for env in self.installers().values():
            report = self.bessemer("deploy", env=env, status=2).stderr
            self.assertRegex(report, "(?s)requirements.txt:4: cannot install top .*leaf")
        self.assertNotIn("hello", self.output("code", "list"))

    def test_uv_lock_pins_versions_and_an_assumed_platform_warns(self):
        self.wheel("top", tag=f"py3-none-manylinux2014_{platform.machine()}")
        self.manifest()
        self.write({"pyproject.toml": '[project]\nname="app"\nversion="1"\ndependencies=["top"]'})
        self.execute("uv", "lock")
        self.wheel("top", version=2)
        self.assertIn("top has compiled code", self.bessemer("deploy").stderr)
        self.assertIn("top-1.dist-info/METADATA", self.deployed())
        self.manifest(platform=platform.machine())
        self.assertIn("that match python_version = ", self.bessemer("deploy").stderr)


@pytest.mark.nightly("long-operations")
class Node(BuildTest):
    def test_tarballs_are_installed_again_only_when_they_change(self):
        self.manifest(modules=["tasks.mjs"])
        package = {
            "dependencies": {"top": self.tarball("top", {"index.js": "module.exports = 1"})},
            "devDependencies": {"tool": self.tarball("tool", {})},
        }
        tasks = 'import {task} from "bessemer"; import top from "top";\n'
        tasks += 'export const hello = task("hello", () => top);'
        self.write({"package.json": json.dumps(package), "tasks.mjs": tasks})
        self.execute("npm", "install", "--package-lock-only")
        self.bessemer("deploy")
        self.assertNotIn("node_modules/tool/package.json", self.deployed())
        self.assertNotIn("installing", self.bessemer("deploy").stderr)
        self.tarball("top", {"index.js": "module.exports = 2"}, dependencies={"bessemer": "99"})
        self.bessemer("deploy")
        self.assertEqual(self.output("code", "invoke", "hello").strip(), "2")

    @pytest.mark.slow
    def test_the_lock_file_pins_versions(self):
        handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=self.outside)
        registry = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), handler))
        threading.Thread(target=registry.serve_forever).start()
        self.addCleanup(registry.shutdown)
        url = f"http://127.0.0.1:{registry.server_port}"
        self.tarball("top", {})
        # The registry has no list of versions, so only the lock file leads to the tarball.
        top = {"version": "1.0.0", "resolved": f"{url}/top.tgz"}
        package = {"dependencies": {"top": "^1"}}
        lock = {"lockfileVersion": 3, "packages": {"": package, "node_modules/top": top}}
        self.manifest()
        self.write({"package.json": json.dumps(package), "package-lock.json": json.dumps(lock)})
        self.bessemer("deploy", env={"npm_config_offline": "false", "npm_config_registry": url})
        self.assertIn("node_modules/top/package.json", self.deployed())

    def test_another_platform_gets_its_binaries_or_an_error(self):
        self.manifest(platform=OTHER)
        builds = {cpu: self.tarball(cpu, {"a.node": ""}, cpu=[cpu]) for cpu in ("x64", "arm64")}
        self.write({"package.json": "\ufeff" + json.dumps({"optionalDependencies": builds})})
        self.bessemer("deploy")
        addons = [name for name in self.deployed() if name.endswith(".node")]
        self.assertEqual(addons, [f"node_modules/{OTHER_CPU}/a.node"])
        self.assertEqual(self.architecture(), OTHER)
        for spec in (self.tarball("addon", {"binding.gyp": "{}"}), "1.0.0", "file:missing.tgz"):
            self.write({"package.json": json.dumps({"dependencies": {"addon": spec}}, indent=2)})
            self.assertIn("package.json:3: ", self.bessemer("deploy", status=2).stderr)

    def test_only_a_dependency_for_one_cpu_restricts_placement(self) -> None:
        self.manifest(platform=OTHER)
        both = {f"prebuilds/linux-{cpu}/a.node": "" for cpu in ("x64", "arm64")}
        for name, files, expected in ("both", both, None), ("one", {"a.node": ""}, OTHER):
            package = {"dependencies": {name: self.tarball(name, files)}}
            self.write({"package.json": json.dumps(package), "own.node": ""})
            self.bessemer("deploy")
            self.assertEqual(self.architecture(), expected)
