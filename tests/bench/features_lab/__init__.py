"""The cases, clients and report of `features.py`."""
