import json
import os

import django
import pytest
from django.core.management import call_command
from django.db import transaction
from django.test import RequestFactory


@pytest.fixture(scope="session")
def bessemer_secrets(tmp_path_factory):
    """The tests and the tasks share one database."""
    secrets = {"SHOP_DATABASE": str(tmp_path_factory.mktemp("shop") / "db.sqlite3")}
    os.environ.update(secrets, DJANGO_SETTINGS_MODULE="shop.settings")
    django.setup()
    call_command("migrate", verbosity=0)
    return secrets


def sign_up(name):
    from shop.views import signup

    signup(RequestFactory().post("/signup", {"username": name, "email": f"{name}@example.com"}))


def tasks(cluster):
    listed = cluster.run("task", "list", "--code=welcome", "--json")
    return [task["id"] for task in json.loads(listed)["tasks"]]


def test_the_task_starts_after_the_commit_and_sees_the_row(bessemer_app):
    before = tasks(bessemer_app)
    with transaction.atomic():
        sign_up("ada")
        assert tasks(bessemer_app) == before
    (task,) = set(tasks(bessemer_app)) - set(before)
    log = bessemer_app.run("task", "logs", "--follow", task)
    assert "Subject: Welcome, ada" in log, bessemer_app.run("task", "info", task)


def test_a_rollback_submits_nothing(bessemer_app):
    before = tasks(bessemer_app)
    with transaction.atomic():
        sign_up("bob")
        transaction.set_rollback(True)
    assert tasks(bessemer_app) == before
