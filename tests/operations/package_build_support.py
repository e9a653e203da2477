"""Applications with local wheels and npm tarballs, for tests that need no registry."""

import io
import json
import pathlib
import sys
import tarfile
import zipfile

from testkit.cases import ProjectTest, temporary_directory
from testkit.cli import ROOT


class BuildTest(ProjectTest):
    """`work` is the application; `outside` has the caches, the wheels and the tarballs."""

    def setUp(self) -> None:
        super().setUp()
        self.outside = self.enterContext(temporary_directory())
        (self.outside / "modules").mkdir()
        (self.outside / "modules/bessemer").symlink_to(ROOT / "sdk/node")
        self.wheels = self.outside / "wheels"
        self.wheels.mkdir()
        self.environment |= {
            "PATH": f"{self.environment['PATH']}:{sys.prefix}/bin",
            "VIRTUAL_ENV": sys.prefix,
            "PYTHONPATH": str(ROOT / "sdk/python/src"),
            "NODE_PATH": str(self.outside / "modules"),
            "XDG_CACHE_HOME": str(self.outside / "the cache"),
            "PIP_NO_INDEX": "1",
            "PIP_FIND_LINKS": str(self.wheels),
            "UV_OFFLINE": "1",
            "UV_FIND_LINKS": str(self.wheels),
            "npm_config_offline": "true",
            "npm_config_cache": str(self.outside / "npm"),
        }

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            (self.work / name).parent.mkdir(parents=True, exist_ok=True)
            (self.work / name).write_bytes(text.encode())

    def manifest(self, **package: object) -> None:
        keys = "".join(f"{key} = {json.dumps(value)}\n" for key, value in package.items())
        code = "" if "modules" in package else '[code.hello]\ncommand = "true"\n'
        self.write({"bessemer.app.toml": f'name = "app"\n[package]\n{keys}{code}'})

    def deployed(self) -> dict[str, bytes]:
        """The files of the code package `hello`."""
        with open(self.outside / "hello.zip", "w+b") as file:
            self.bessemer("code", "download", "hello", stdout=file)
            with zipfile.ZipFile(file) as archive:
                return {name: archive.read(name) for name in archive.namelist()}

    def architecture(self) -> str | None:
        """What the code package `hello` requires."""
        return self.ok(self.call("GET", f"{self.v1}/codes/hello")).get("architecture")

    def wheel(self, name: str, *requires: str, tag: str = "py3-none-any", version: int = 1) -> None:
        """Its module has the tag in `TAG`."""
        info = f"{name}-{version}.dist-info"
        files = {
            f"{name}.py": f"TAG = {tag!r}",
            f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
            + "".join(f"Requires-Dist: {other}\n" for other in requires),
            f"{info}/WHEEL": f"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: {tag}\n",
            f"{info}/entry_points.txt": f"[console_scripts]\n{name} = {name}:main\n",
            f"{info}/RECORD": "",
        }
        files[f"{info}/RECORD"] = "".join(f"{path},,\n" for path in files)
        with zipfile.ZipFile(self.wheels / f"{name}-{version}-{tag}.whl", "w") as archive:
            for path, text in files.items():
                archive.writestr(path, text)

    def tarball(self, name: str, files: dict[str, str], **package: object) -> str:
        """Returns its specification, relative to `work`."""
        files = files | {"package.json": json.dumps({"name": name, "version": "1.0.0", **package})}
        path = pathlib.Path("..", self.outside.name, f"{name}.tgz")
        with tarfile.open(self.work / path, "w:gz") as archive:
            for file, text in files.items():
                entry = tarfile.TarInfo(f"package/{file}")
                entry.size = len(text)
                archive.addfile(entry, io.BytesIO(text.encode()))
        return f"file:{path}"
