"""The module that the manifest names. Django must be set up before tasks import its models."""

import os
from importlib import import_module

import django

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
django.setup()

welcome = import_module("shop.tasks").welcome
