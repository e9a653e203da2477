"""`bessemer deploy` packs the code and versions that a project's own tool would install."""

import hashlib
import json
import pathlib
import shutil
import tarfile

import pytest

from project_layout_support import NodeLayoutTest, PythonLayoutTest, project

pytestmark = pytest.mark.slow

BUILD_SYSTEM = '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'
# It packs `src` or `lib`, and needs no download.
BACKEND = """
import pathlib, tomllib, zipfile
def build_wheel(to, config_settings=None, metadata_directory=None):
    name = tomllib.loads(open("pyproject.toml").read())["project"]["name"]
    wheel, info = f"{name}-1-py3-none-any.whl", f"{name}-1.dist-info"
    open("built", "w").close()
    with zipfile.ZipFile(f"{to}/{wheel}", "w") as out:
        for path in pathlib.Path().glob("[sl][ri][cb]/**/*.py"):
            out.write(path, "/".join(path.parts[1:]))
        out.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\\nName: {name}\\nVersion: 1\\n")
        out.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\\nTag: py3-none-any\\n")
        out.writestr(f"{info}/RECORD", "")
    return wheel
"""


def tasks(imports: str, result: str) -> str:
    return f"import bessemer, {imports}\n@bessemer.task\ndef hello():\n    return {result}\n"


@pytest.mark.nightly("long-operations")
class Python(PythonLayoutTest):
    def library(self, directory: str, name: str, *dependencies: str) -> None:
        text = project(name, *dependencies) + BUILD_SYSTEM
        self.write({f"{directory}/pyproject.toml": text, f"{directory}/backend.py": BACKEND})
        self.write({f"{directory}/src/{name}/__init__.py": "TAG = 'own'"})

    def workspace(self, *dependencies: str) -> None:
        root = '[tool.uv.workspace]\nmembers = ["jobs", "libs/*"]\n'
        root += "[tool.uv.sources]\ncommon = { workspace = true }\n"
        self.write({"pyproject.toml": root, "jobs/pyproject.toml": project("jobs", *dependencies)})
        self.library("libs/common", "common")
        self.wheel("common", version=9)
        self.member_manifest("jobs")

    def test_src_is_importable_after_the_top(self):
        self.library(".", "shop", "gauge")
        self.write({"src/shop/tasks.py": tasks("gauge", "'src'")})
        for source in ("src", "."):
            self.manifest(modules=["shop.tasks"], source=source)
            self.deploy()
            self.assertEqual(self.result(), "src")
            self.write({"src/json.py": "raise RuntimeError('hides the standard library')"})
        self.write({"shop/__init__.py": "", "shop/tasks.py": tasks("gauge", "'top'")})
        self.deploy()
        self.assertEqual(self.result(), "top")

    def test_a_module_in_src_finds_files_from_its_own_path(self):
        self.library(".", "shop")
        code = "from pathlib import Path\n"
        code += "def f(*_): return (Path(__file__).parents[2] / 'data').read_text().strip()"
        self.write({"src/shop/a.py": code, "src/plain/a.py": code, "data": "found"})
        main = "import shop.a, plain.a\ndef f(*_): return [shop.a.f(), plain.a.f()]"
        manifest = 'name = "app"\n[code.hello]\nhandler = "main.f"\nenv.PYTHONPATH = "src"'
        self.write({"main.py": main, "bessemer.app.toml": manifest})
        self.deploy()
        self.assertEqual(self.result(), ["found", "found"])

    def test_the_only_folder_of_src_stays_the_directory_of_tasks(self):
        manifest = 'name = "app"\npackage.source = "src"\ncode.hello.handler = "main.f"'
        self.write({"src/app/main.py": "def f(*_): return 1", "requirements.txt": "gauge"})
        self.write({"bessemer.app.toml": manifest, "src/app/__init__.py": ""})
        self.assertIn("requirements.txt is outside", self.bessemer("deploy", status=2).stderr)
        self.write({"bessemer.app.toml": f'{manifest}\npackage.dependencies = "none"'})
        self.deploy()
        self.assertEqual(self.result(), 1)

    def test_the_backend_supplies_metadata_and_other_layouts(self):
        self.library(".", "shop")
        code = tasks("importlib.metadata", "importlib.metadata.version('shop')")
        self.write({"src/shop/tasks.py": code, "src/shop/private.py": ""})
        self.manifest(modules=["shop.tasks"], exclude=["private.py"])
        for directory in ("src", "lib"):
            (self.work / "src").rename(self.work / directory)
            self.deploy()
            self.assertEqual(self.result(), "1")
            self.assertNotIn("private.py", str(list(self.deployed())))
        self.write({"backend.py": "raise RuntimeError"})
        self.assertIn("must be built", self.bessemer("deploy", status=2).stderr)

    @pytest.mark.slow
    def test_a_member_gets_its_sibling_and_never_a_namesake(self):
        self.workspace("common")
        self.write({"jobs/tasks.py": tasks("common", "common.TAG")})
        self.member_manifest("jobs", modules=["tasks"])
        self.assertIn("run `uv lock`", self.bessemer("deploy", "-f", "jobs", status=2).stderr)
        self.execute("uv", "lock")
        self.deploy(cwd=self.work / "jobs")
        self.assertEqual(self.result(), "own")
        self.execute("uv", "export", "-o", "requirements.txt", cwd=self.work / "jobs")
        self.deploy("-f", "jobs")
        self.assertEqual(self.result(), "own")
        self.assertFalse((self.work / "libs/common/built").exists())
        self.write({"jobs/requirements.txt": "common"})
        report = self.bessemer("deploy", "-f", "jobs", status=2).stderr
        self.assertIn("common would come from an index", report)

    def test_an_invalid_file_of_the_workspace_is_named(self) -> None:
        root = '[tool.uv.workspace]\nmembers = ["packages/*"]\n'
        self.write({"packages/jobs/pyproject.toml": project("jobs")})
        self.member_manifest("packages/jobs")
        for name, valid in [
            ("pyproject.toml", root),
            ("packages/gauge/pyproject.toml", project("gauge")),
        ]:
            with self.subTest(name):
                self.write({name: f"{valid}["})
                report = self.bessemer("deploy", "-f", "packages/jobs", status=2).stderr
                self.assertIn(f"{name}:", report)
            self.write({name: valid})

    def test_the_lock_of_the_root_is_applied(self):
        self.workspace("gauge")
        self.execute("uv", "lock")
        self.wheel("gauge", version=2)
        # This interpreter is not installed, so uv must use the active one.
        self.write({".python-version": "pypy@3.11"})
        self.deploy("-f", "jobs")
        self.assertTrue(self.has_gauge(1))
        without_uv = {**self.pip, "PATH": str(self.outside)}
        self.deploy("-f", "jobs", env=without_uv)
        self.assertTrue(self.has_gauge(1))
        self.wheel("extra")
        self.write({"jobs/pyproject.toml": project("jobs", "gauge", "extra")})
        report = self.bessemer("deploy", "-f", "jobs", status=2).stderr
        self.assertIn("uv.lock: it is out of date for extra", report)

    def test_hashes_are_checked_beside_an_editable_project(self):
        self.library(".", "shop", "gauge")
        self.write({"src/shop/tasks.py": tasks("gauge, shop", "shop.TAG")})
        self.manifest(modules=["shop.tasks"])
        digest = hashlib.sha256(next(self.wheels.iterdir()).read_bytes()).hexdigest()
        self.write({"requirements.txt": f"-e .\ngauge==1 --hash=sha256:{digest[::-1]}"})
        self.assertIn(digest, self.bessemer("deploy", env=self.pip, status=2).stderr)
        self.write({"requirements.txt": f"-e .\ngauge==1 --hash=sha256:{digest}"})
        self.deploy(env=self.pip)
        self.assertEqual(self.result(), "own")

    def test_an_explicit_index_serves_only_its_packages(self):
        for index, tag in (("private", "py311-none-any"), ("public", "py3-none-any")):
            for name in ("gauge", "other"):
                self.wheels = self.outside / index / name
                self.wheels.mkdir(parents=True)
                self.wheel(name, tag=tag)
        url = self.serve()
        self.wheels = self.outside / "wheels"
        self.workspace()
        text = project("jobs", "gauge", "other", "common")
        text += '[tool.uv.sources]\ngauge = { index = "own" }\n'
        text += f'[[tool.uv.index]]\nname = "own"\nurl = "{url}/private"\nexplicit = true\n'
        code = tasks("gauge, other, common", "[gauge.TAG, other.TAG, common.TAG]")
        self.write({"jobs/pyproject.toml": text, "jobs/tasks.py": code})
        self.member_manifest("jobs", modules=["tasks"])
        env = {"UV_OFFLINE": "0", "UV_DEFAULT_INDEX": f"{url}/public", "UV_NO_CACHE": "1"}
        env |= {"UV_INDEX_OWN_USERNAME": "ada", "UV_INDEX_OWN_PASSWORD": "secret"}
        self.execute("uv", "lock", env=env)
        self.deploy("-f", "jobs", env=env)
        self.assertEqual(self.result(), ["py311-none-any", "py3-none-any", "own"])
        self.assertFalse((self.work / "libs/common/built").exists())

    def test_a_dependency_without_a_wheel_is_built_on_request(self):
        self.library("old-1", "old")
        with tarfile.open(self.wheels / "old-1.tar.gz", "w:gz") as archive:
            archive.add(self.work / "old-1", "old-1")
        shutil.rmtree(self.work / "old-1")
        self.write({"pyproject.toml": project("app", "old")})
        for env in (self.pip, {}):
            self.manifest(platform="aarch64")
            self.assertIn("build_from_source", self.bessemer("deploy", env=env, status=2).stderr)
            self.manifest(platform="aarch64", build_from_source=["Old"])
            self.deploy(env=env)
            self.assertIn(b"TAG = 'own'", self.deployed().values())
            self.execute("uv", "lock")

    def test_a_patch_version_selects_newer_releases(self):
        self.wheel("gauge", version=2)
        page = self.wheels / "index.html"
        page.write_text('<a href="gauge-2-py3-none-any.whl" data-requires-python=">=3.11.4"></a>')
        self.pip["PIP_FIND_LINKS"] = str(page)
        self.write({"requirements.txt": "gauge==2"})
        self.manifest(python_version="3.11")
        report = self.bessemer("deploy", env=self.pip, status=2).stderr
        self.assertRegex(report, "(?s)selects releases for 3.11.0.*set package.python_version")
        self.manifest(python_version="3.11.4")
        self.assertNotIn("3.11.0", self.deploy(env=self.pip))
        self.assertTrue(self.has_gauge(2))


@pytest.mark.nightly("long-operations")
class Node(NodeLayoutTest):
    def member(self, name: str, code: str, dependencies: dict[str, str]) -> None:
        package = {"name": name, "version": "1.0.0", "dependencies": dependencies}
        directory = f"packages/{pathlib.Path(name).name}"
        self.write(
            {f"{directory}/package.json": json.dumps(package), f"{directory}/index.js": code}
        )

    def test_a_member_gets_its_siblings_and_the_locked_versions(self):
        url = self.serve()
        env = {"npm_config_offline": "false", "npm_config_registry": url}
        self.publish(url, "gauge", "9.0.0")
        self.publish(url, "leaf", "1.0.0", "2.0.0")
        self.publish(url, "unused", "1.0.0")
        code = "exports.hello = require('bessemer').task('hello', () => "
        code += "[require('gauge'), require('leaf')])"
        self.member("jobs", code, {"gauge": "*", "leaf": "^2"})
        self.member("gauge", "module.exports = require('@own/base')", {"@own/base": "*"})
        self.member("@own/base", "module.exports = require('leaf')", {"leaf": "^1"})
        self.member("web", "", {"unused": "*"})
        self.write({"package.json": '{"workspaces": ["packages/*"]}', "packages/gauge/.env": ""})
        self.execute("npm", "install", "--package-lock-only", "--no-audit", env=env)
        self.publish(url, "leaf", "1.5.0", "2.5.0")
        shutil.rmtree(self.outside / "npm")
        self.member_manifest("packages/jobs", modules=["index.js"])
        self.deploy(cwd=self.work / "packages/jobs", env=env)
        self.assertEqual(self.result(), ["1.0.0", "2.0.0"])
        self.assertNotRegex(str(list(self.deployed())), r"unused|/web|\.env")

        self.write({"packages/gauge/index.js": "module.exports = 'edited'"})
        self.assertNotIn("installing", self.deploy("-f", "packages/jobs", env=env))
        self.assertEqual(self.result(), ["edited", "2.0.0"])
        self.manifest(modules=["packages/jobs/index.js"], exclude=["web"])
        self.deploy(env=env)
        self.assertEqual(self.result(), ["edited", "2.0.0"])

    def test_a_sibling_named_by_path_is_built_and_has_its_programs(self):
        code = "exports.hello = require('bessemer').task('hello', () => [require('built'), "
        code += "String(require('child_process').execSync('node_modules/.bin/tool'))])"
        self.member("jobs", code, {"built": "file:../built", "tool": "file:../tool"})
        extras = {"built": {"scripts": {"prepare": "cp source index.js"}}, "tool": {"bin": "run"}}
        for name, extra in extras.items():
            package = {"name": name, "version": "1.0.0", **extra}
            self.write({f"packages/{name}/package.json": json.dumps(package)})
        self.write({"packages/built/source": "module.exports = 1"})
        self.write({"packages/tool/run": "#!/bin/sh\nprintf 2"})
        self.write({"package.json": '{"workspaces": ["packages/*"]}'})
        self.member_manifest("packages/jobs", modules=["index.js"])
        self.deploy("-f", "packages/jobs")
        self.assertEqual(self.result(), [1, "2"])

    def test_a_missing_path_matters_only_in_a_member_that_is_used(self):
        self.member("jobs", "", {"gauge": "*"})
        self.member("gauge", "own", {})
        self.write({"package.json": '{"workspaces": ["packages/*"]}'})
        self.execute("npm", "install", "--package-lock-only", "--no-audit")
        self.member("web", "", {"client": "file:./generated"})
        self.member_manifest("packages/jobs")
        self.deploy("-f", "packages/jobs")
        self.assertIn(b"own", self.deployed().values())
        self.member("gauge", "own", {"web": "*"})
        report = self.bessemer("deploy", "-f", "packages/jobs", status=2).stderr
        self.assertIn("cannot read ./generated", report)

    def test_a_pnpm_member_gets_its_sibling_and_never_fetches_the_sdk(self):
        self.tarball("plugin", {}, dependencies={"bessemer": "99"})
        self.member("jobs", "", {"gauge": "workspace:^"})
        self.member("web", "", {"unused": "catalog:"})
        self.member("gauge", "own", {"bessemer": "*", "plugin": f"{self.outside}/plugin.tgz"})
        self.write({"pnpm-workspace.yaml": "packages:\n  - 'packages/**'\n"})
        self.member_manifest("packages/jobs")
        self.deploy("-f", "packages/jobs")
        files = self.deployed()
        self.assertIn(b"own", files.values())
        self.assertIn("node_modules/bessemer/lib/task.js", files)

    def test_an_invalid_file_of_the_workspace_is_named(self) -> None:
        self.member("jobs", "", {})
        self.member_manifest("packages/jobs")
        # Neither an empty file of settings nor a stray file outside the workspace is an error.
        self.write({"pnpm-workspace.yaml": "# none\n", "packages/package.json": "{"})
        self.deploy("-f", "packages/jobs")
        for name, broken, valid in [
            ("pnpm-workspace.yaml", "packages: ['packages/*'\n", "packages: ['packages/*']\n"),
            ("package.json", '{"workspaces": ["packages/*"],}', "{}"),
            ("packages/gauge/package.json", '{"name": "gauge",}', "{}"),
        ]:
            with self.subTest(name):
                self.write({name: broken})
                report = self.bessemer("deploy", "-f", "packages/jobs", status=2).stderr
                self.assertIn(f"{name}:", report)
            self.write({name: valid})
        self.deploy("-f", "packages/jobs")

    def test_pnpm_catalogs_and_aliases_work(self):
        url = self.serve()
        env = {"npm_config_offline": "false", "npm_config_registry": url}
        self.publish(url, "leaf", "1.0.0", "2.0.0")
        self.publish(url, "gauge", "1.0.0", "2.0.0")
        code = "exports.hello = require('bessemer').task('hello', () => "
        code += "['leaf', 'gauge', 'lib'].map(require))"
        needs = {"leaf": "catalog:", "gauge": "catalog:new", "lib": "workspace:common@*"}
        self.member("jobs", code, needs)
        self.member("common", "module.exports = 'own'", {})
        settings = "packages: ['packages/jobs', 'packages/common']\n"
        settings += "catalog: {leaf: 1}\ncatalogs:\n  new:\n    gauge: ^2.0.0\n"
        self.write({"pnpm-workspace.yaml": settings})
        self.member_manifest("packages/jobs", modules=["index.js"])
        self.deploy("-f", "packages/jobs", env=env)
        self.assertEqual(self.result(), ["1.0.0", "2.0.0", "own"])

    def test_scripts_that_did_not_run_are_reported_on_every_deploy(self):
        # As npm 12, which is not installed here.
        blocked = "1 package had install scripts blocked because they are not covered"
        (self.outside / "bin").mkdir()
        (self.outside / "bin/npm").write_text(
            f"""#!/bin/sh\ngrep -q '"allowScripts":{{"top":true}}' package.json ||\n"""
            f"printf 'npm warn install-scripts %s\\n' '{blocked}' '  top@1.0.0' >&2\n"
        )
        (self.outside / "bin/npm").chmod(0o755)
        env = {"PATH": f"{self.outside}/bin:{self.environment['PATH']}"}
        package = {"dependencies": {"top": "1"}, "scripts": {"postinstall": "patch-package"}}
        self.manifest()
        self.write({"package.json": json.dumps(package)})
        for _ in range(2):
            report = self.bessemer("deploy", env=env, status=2).stderr
            self.assertRegex(report, "(?s)blocked.*top@1.0.0.*cannot run the postinstall script")
        denied = package | {"allowScripts": {"application": False}}
        self.write({"package.json": json.dumps(denied)})
        self.bessemer("deploy", env=env)
        package |= {"allowScripts": {"top": True}, "scripts": {"prepare": "is-ci || husky"}}
        self.write({"package.json": json.dumps(package)})
        self.deploy(env=env)
