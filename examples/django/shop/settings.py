"""SQLite and the console stand in for a database server and a mail provider."""

import os

INSTALLED_APPS = [
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "bessemer.django.outbox",
    "shop",
]
DATABASES = {
    "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["SHOP_DATABASE"]},
}
EMAIL_BACKEND = "django.core.mail.backends.console.EmailBackend"
