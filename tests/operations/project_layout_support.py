"""Projects of several layouts, and the local registries that they install from."""

import base64
import functools
import http.server
import json
import sys
import threading
import venv

from package_build_support import BuildTest


def project(name: str, *dependencies: str) -> str:
    return f'[project]\nname = "{name}"\nversion = "1"\ndependencies = {list(dependencies)}\n'


class Index(http.server.SimpleHTTPRequestHandler):
    def send_head(self):
        credentials = f"Basic {base64.b64encode(b'ada:secret').decode()}"
        if self.path.startswith("/private") and self.headers["Authorization"] != credentials:
            return self.send_error(401)
        return super().send_head()


class LayoutTest(BuildTest):
    def deploy(self, *arguments: str, **options: object) -> str:
        """Deploys a project that deserves no warning, and returns all output."""
        done = self.bessemer("deploy", *arguments, **options)
        self.assertNotIn("warning", done.stderr)
        return done.stdout + done.stderr

    def result(self) -> object:
        return json.loads(self.output("code", "invoke", "hello"))

    def serve(self) -> str:
        """The URL of `outside`."""
        handler = functools.partial(Index, directory=self.outside)
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler))
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        self.addCleanup(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def member_manifest(self, directory: str, **package: object) -> None:
        self.manifest(**package)
        (self.work / "bessemer.app.toml").replace(self.work / directory / "bessemer.app.toml")


class PythonLayoutTest(LayoutTest):
    def setUp(self) -> None:
        super().setUp()
        # Without pip, deploy uses uv, which is faster.
        venv.create(self.outside / "bare", symlinks=True)
        self.environment = {**self.environment, "VIRTUAL_ENV": str(self.outside / "bare")}
        self.pip = {"VIRTUAL_ENV": sys.prefix, "XDG_CACHE_HOME": str(self.outside / "pip")}
        self.wheel("gauge")

    def has_gauge(self, version: int) -> bool:
        return any(f"gauge-{version}.dist-info" in name for name in self.deployed())


class NodeLayoutTest(LayoutTest):
    def publish(self, url: str, name: str, *versions: str, **package: object) -> None:
        """Each version exports its number."""
        listed = {}
        for version in versions:
            code = {"index.js": f"module.exports = '{version}'"}
            self.tarball(name, code, version=version, **package)
            (self.outside / f"{name}.tgz").rename(self.outside / f"{name}-{version}.tgz")
            dist = {"tarball": f"{url}/{name}-{version}.tgz"}
            listed[version] = {"name": name, "version": version, "dist": dist, **package}
        (self.outside / name).write_text(json.dumps({"name": name, "versions": listed}))
