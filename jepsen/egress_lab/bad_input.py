"""A misconfigured node 1: it says what is wrong, and tasks wait until it is corrected."""

import os
import pathlib

from egress_lab.access import NOT_HOLDING, expect_waiting, wait_output
from egress_lab.load import SCRIPT
from egress_lab.providers import expect_connection, submit_connection
from egress_lab.site import SPARE, expect

NOT_ENFORCING = "has no firewall rules in place"
ROUTED = "10.99.0.0/16"


def path_without(program):
    """A value for PATH with all of the present programs but one."""
    folder = pathlib.Path(f"/run/without-{program}")
    folder.mkdir()
    for directory in map(pathlib.Path, os.get_exec_path()):
        for path in directory.glob("*"):
            if path.name != program and not (folder / path.name).is_symlink():
                (folder / path.name).symlink_to(path)
    return str(folder)


def bad_input(site, load):
    site.add_project("misled", SCRIPT)
    site.assign("misled", SPARE)
    done = site.cli("egress", "assign", SPARE, "--project", "single", check=False)
    expect(done.returncode != 0 and SPARE in done.stderr, f"it was assigned twice: {done}")

    good, absent = site.egress_settings(1), f"{site.subnet}.199"
    site.machines[1].run("ip", "route", "add", ROUTED, "via", site.router.address)
    task = None
    for problem, reason, settings, wrapper in (
        (absent, NOT_HOLDING, {"egress_addresses": f"{absent}={SPARE}"}, []),
        ("nftables", NOT_ENFORCING, {}, ["env", f"PATH={path_without('nft')}"]),
        ("CAP_NET_ADMIN", NOT_ENFORCING, {}, ["setpriv", "--bounding-set", "-net_admin"]),
        ("overlaps", NOT_ENFORCING, {"egress_subnet": ROUTED}, []),
    ):
        site.reconfigure(1, good | settings, wrapper)
        wait_output(site, ["egress", "list"], problem)
        task = task or submit_connection(site, "misled")
        expect_waiting(site, "misled", task, reason)
    site.reconfigure(1, good)
    expect_connection(site, "misled", task, SPARE)
