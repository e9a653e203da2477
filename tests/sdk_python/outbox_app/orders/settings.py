"""OUTBOX_DATABASE and OUTBOX_SECOND are URLs as for SQLAlchemy. `bare` has no outbox."""

import os
from urllib.parse import urlsplit


def database(text):
    url = urlsplit(text)
    engine = url.scheme.partition("+")[0]
    if engine == "mysql":
        import pymysql

        pymysql.install_as_MySQLdb()
    return {
        "ENGINE": f"django.db.backends.{engine.replace('sqlite', 'sqlite3')}",
        "NAME": url.path[1:],
        "HOST": url.hostname,
        "PORT": url.port,
        "USER": url.username,
        "OPTIONS": {"timeout": 60} if engine == "sqlite" else {},
    }


DATABASES = {
    "default": database(os.environ["OUTBOX_DATABASE"]),
    "second": database(os.environ.get("OUTBOX_SECOND", "sqlite:///second.db")),
    "bare": database("sqlite:///bare.db"),
}
INSTALLED_APPS = ["bessemer.django", "bessemer.django.outbox", "orders"]
TASKS = {"default": {"BACKEND": "bessemer.django.Backend"}}
SECRET_KEY = "test"
