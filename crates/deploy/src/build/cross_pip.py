"""Runs pip with the environment markers of the runners: cross_pip.py MARKERS_JSON PIP_ARGUMENTS.

pip's --platform and --python-version select wheels, but it evaluates markers such as
`sys_platform == "linux"` for the machine that it runs on.
"""

import importlib
import json
import runpy
import sys

markers = importlib.import_module("pip._vendor.packaging.markers")
environment = {**markers.default_environment(), **json.loads(sys.argv.pop(1))}
vars(markers)["default_environment"] = environment.copy
runpy.run_module("pip", run_name="__main__")
