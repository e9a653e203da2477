"""The integrations with their real libraries. The assertions are in `frameworks_app/check_*.py`."""

import json
import shutil
import sys

import pytest

from frameworks_support import start, write_files
from testkit import ROOT, ProjectTest, binary, execute

APP = ROOT / "tests/sdk_python/frameworks_app"
SDK = {"PYTHONPATH": str(ROOT / "sdk/python/src")}
MANIFEST = 'name = "shop"\npackage.modules = ["bessemer.django.discover", "observed"]\n'


def test_eager():
    checks = ["check_django.Eager", "check_observed.Eager", "check_steps"]
    execute(sys.executable, "-Bm", "unittest", *checks, cwd=APP, env=SDK)


def test_unknown_settings_are_explained(tmp_path):
    describe = [sys.executable, "-m", "bessemer.describe", "bessemer.django.discover"]
    done = execute(*describe, cwd=tmp_path, env=SDK, status=1)
    assert "Set DJANGO_SETTINGS_MODULE" in done.stderr


@pytest.mark.slow
class Frameworks(ProjectTest):
    # Deployed functions find the libraries in this interpreter.
    config = {
        "runner_slots": 1,
        "runner_stacks": f"python={sys.executable}",
        "runner_pools": ["default", "mail", "bulk"],
    }

    def setUp(self):
        super().setUp()
        shutil.copytree(APP, self.work, dirs_exist_ok=True)
        self.environment |= SDK | {"VIRTUAL_ENV": sys.prefix}

    def check(self):
        checks = ["check_django.Cluster", "check_observed.Cluster"]
        self.execute(sys.executable, "-m", "unittest", *checks)

    @pytest.mark.nightly("long-celery")
    def test_deploy(self):
        write_files(self.work, {"bessemer.app.toml": MANIFEST})
        self.bessemer("deploy")
        self.check()

    def test_worker(self):
        token = json.loads(self.output("token", "create", "--worker", "--json"))["token"]
        env = self.environment | {"BESSEMER_TOKEN": token}
        command = [binary(), "worker", "shop.tasks", "shop.urls", "observed", "--processes=1"]
        start(self, self.directory / "worker.log", " is ready: ", command, env, cwd=self.work)
        self.check()
