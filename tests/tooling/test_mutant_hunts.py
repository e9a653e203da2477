"""A mutant in a crate that the simulator does not contain must be hunted on real processes."""

import re
import subprocess
import tomllib

from testkit import ROOT

LIST = (ROOT / "crates/seam/src/mutants.rs").read_text()


def test_mutants_outside_the_simulator_are_hunted_on_real_processes():
    manifest = tomllib.loads((ROOT / "tools/simulator/Cargo.toml").read_text())
    simulated = {name.removeprefix("bessemer-") for name in manifest["dependencies"]}
    simulated |= {"simulator", "openraft"}
    outside = {
        name: crate
        for name, crate in re.findall(r'^ +\w+ "([\w-]+)" "([\w-]+)/', LIST, re.M)
        if crate not in simulated
    }
    assert "clock-of-the-wall" in outside
    left_out = re.search(r"const ON_MACHINES: .* = (.*);", LIST)[1]
    for name, crate in outside.items():
        assert f'"{crate}/"' in left_out, f"the simulator would search for {name}"
        assert f'"{name}": [' in (ROOT / "jepsen/planted.py").read_text(), f"{name} has no hunt"
        selects = ["bash", "-c", 'source ./dev; on_machines "$1"', "-", name]
        assert subprocess.run(selects, cwd=ROOT).returncode == 0, f"./dev simulates {name}"
