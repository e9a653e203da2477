"""The parts of `jepsen/egress.py`.

`isolation`, `network`, `echo` and `site` build the lab. `load` makes connections, and `checker`
judges them. `faults`, `access`, `providers`, `bad_input` and `bench` are the scenarios.
"""
