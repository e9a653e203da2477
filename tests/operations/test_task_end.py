"""SIGTERM, the grace period and the last output of process workers and `bessemer run`."""

import pytest

from task_end_support import FILTERED, SAVER, EndCases
from testkit import ClusterTest, Node, ProjectTest, binary


class Processes(EndCases, ProjectTest):
    def test_a_local_run_shows_filtered_output(self) -> None:
        (self.work / "job.bash").write_text(FILTERED)
        self.assertEqual(self.output("run", "job.bash", status=1), "job: one\njob: two\n")

    @pytest.mark.nightly("long-workers")
    def test_a_local_run_has_the_grace_period(self) -> None:
        (self.work / "w.sh").write_text(SAVER)
        options = ["--command", "sh w.sh $TASK_ID; true", "--timeout-secs", "2"]
        self.assertIn("saved", self.output("run", "w.sh", *options, status=124))

    @pytest.mark.nightly("long-workers")
    def test_a_child_that_ignores_sigterm_is_killed(self) -> None:
        self.upload_scripts("(trap '' TERM; sleep 5; echo alive; sleep 100; echo survived) & wait")
        task = self.start_task("--timeout-secs", "2")
        self.assertEqual(self.outcome(task), ("timed_out", "alive\n"))


@pytest.mark.nightly("long-workers")
@pytest.mark.root
class TaskUser(EndCases, ProjectTest):
    config = {"task_user": "nobody"}


@pytest.mark.nightly("long-workers")
@pytest.mark.root
class WithoutCgroupsAndNamespaces(EndCases, ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        (node,) = owner.create_nodes(1)
        hide = "mount -t tmpfs -o ro none /sys/fs/cgroup"
        restrict = 'exec setpriv --bounding-set -sys_admin --inh-caps -sys_admin "$0" "$@"'
        node.program = ["unshare", "--mount", "sh", "-ec", f"{hide}; {restrict}", binary()]
        return owner.launcher.start().nodes

    @pytest.mark.slow
    def test_the_worker_has_neither(self) -> None:
        # Only without a cgroup is memory limited per process.
        self.put_code("look", "echo $PPID $(ulimit -d)")
        parent, memory = self.output_of("look").split()
        self.assertNotEqual(parent, "1")
        self.assertNotEqual(memory, "unlimited")
