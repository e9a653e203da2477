"""How a worker sets Django up: what may come before that, and how it runs `manage.py`."""

import json
import os
import sys

import pytest

from frameworks_support import write_files
from testkit import ROOT, execute
from worker_command_support import WorkerTest

SDK = {"PYTHONPATH": str(ROOT / "sdk/python/src")}
MANAGE = '''
"""Django's command-line utility for administrative tasks."""
import os
import sys

def main():
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "settings")
    try:
        from django.core.management import execute_from_command_line
    except ImportError as exc:
        raise ImportError("Couldn't import Django.") from exc
    # MORE
    execute_from_command_line(sys.argv)

if __name__ == "__main__":
    main()
'''
FILES = {
    "manage.py": MANAGE,
    "settings.py": 'import os\nSHOP = os.environ.get("SHOP", "unset")\n',
    "jobs.py": """
import bessemer
from django.apps import apps
from django.conf import settings

apps.check_apps_ready()
SHOP = settings.SHOP
shop = bessemer.task(name=f"sell-{SHOP}")(lambda: SHOP)
""",
    "environment.py": 'import os\nos.environ["SHOP"] = "anvils"\n',
    "boot.py": "import environment\nfrom django import setup\nsetup()\nfrom jobs import shop\n",
}
PREPARE = "import environment"


def describe(directory, *modules, more="", status=0, **variables):
    """Returns the function's name, which shows the setting, or else the error."""
    write_files(directory, FILES | {"manage.py": MANAGE.replace("# MORE", more)})
    command = [sys.executable, "-m", "bessemer.describe", "bessemer.django.setup", *modules]
    done = execute(*command, cwd=directory, env=SDK | variables, status=status)
    return done.stderr if status else json.loads(done.stdout)["functions"][0]["name"]


def test_manage_py_prepares_the_settings(tmp_path):
    assert describe(tmp_path, "jobs", more=PREPARE) == "sell-anvils"


@pytest.mark.slow
def test_the_variable_selects_the_settings(tmp_path):
    more = 'os.environ["DJANGO_SETTINGS_MODULE"] = "absent"'
    assert describe(tmp_path, "jobs", more=more, DJANGO_SETTINGS_MODULE="settings") == "sell-unset"


@pytest.mark.nightly("long-celery")
def test_a_manage_py_that_does_not_start_django_is_refused(tmp_path):
    assert "execute_from_command_line" in describe(tmp_path, "jobs", more="return", status=1)
    assert "no .env" in describe(tmp_path, "jobs", more='sys.exit("no .env")', status=1)


@pytest.mark.nightly("long-celery")
def test_a_module_that_sets_django_up_comes_first(tmp_path):
    assert describe(tmp_path, "jobs", "boot.py", more="return") == "sell-anvils"
    assert describe(tmp_path, "jobs", "boot.py") == "sell-anvils"


@pytest.mark.nightly("long-celery")
def test_modules_may_be_listed_before_the_setup(tmp_path):
    found = describe(tmp_path, "environment", "bessemer.django.setup", "jobs")
    assert found == "sell-anvils"


@pytest.mark.slow
class OnAWorker(WorkerTest):
    def setUp(self):
        super().setUp()
        self.environment["PATH"] = f"{os.path.dirname(sys.executable)}:{self.environment['PATH']}"

    @pytest.mark.nightly("long-celery")
    def test_a_module_prepares_django(self):
        write_files(self.work, FILES)
        self.start("boot", "--app=shop").ready()
        self.assertEqual(self.result(self.submit("sell-anvils")), "anvils")

    def test_tasks_have_the_settings_of_manage_py(self):
        write_files(self.work, FILES | {"manage.py": MANAGE.replace("# MORE", PREPARE)})
        self.start("jobs", "--app=shop").ready()
        self.assertEqual(self.result(self.submit("sell-anvils")), "anvils")
