"""Real Bessemer processes for the test suites, the fault tests and the benchmarks.

    from testkit import Cluster, ProjectTest, wait_until    # any name that is imported below
    from testkit import engine, skips                       # also receiver and ec2_stand_in

`tests/` must be on the module path. `./dev` and pytest put it there. To start a script in another
folder directly, set `PYTHONPATH=tests`; do not edit `sys.path`. Older scripts have
`import testkit as clusters`.

`Cluster` starts `bessemer dev`, and `ConfiguredCluster` starts nodes from configuration files.
Tests find the program in `BESSEMER_BINARY`. Only `plugin` needs more than the standard library, and
no module imports a suite or `jepsen`.
"""

from testkit.cases import ClusterTest, ProjectTest, temporary_directory
from testkit.cli import (
    ROOT,
    UNISOLATED_ENV,
    bessemer,
    binary,
    die_with_parent,
    execute,
    own_environment,
    process_is,
    spawn,
)
from testkit.cluster import STOP_S, Cluster, ConfiguredCluster, dev_cluster, stop_running
from testkit.http import TRUST, Answer, Unknown, Unsent, request
from testkit.node import (
    ADMIN_TOKEN,
    NO_DRAIN_ENV,
    STABLE_LEADER,
    STABLE_LEADER_ENV,
    WRONG_CLOCK,
    Node,
    toml_value,
)
from testkit.ports import free_ports
from testkit.wait import (
    Deadline,
    Failed,
    NotRecovered,
    exit_failed,
    under_load,
    until_applied,
    wait_recovered,
    wait_until,
    wait_within,
)
