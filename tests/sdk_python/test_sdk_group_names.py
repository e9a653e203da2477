"""Equal groups that the steps of one job submit, across a replay."""

import bessemer
import bessemer.testing


@bessemer.task
def remind():
    pass


def submit_reminders():
    return bessemer.group([remind.call()]).submit().name


@bessemer.task(retries=3)
def remind_twice():
    def submit_and_fail_once():
        name = submit_reminders()
        assert bessemer.current().retry > 1
        return name

    first = bessemer.step("first", submit_reminders)
    assert bessemer.current().retry > 0
    return [first, bessemer.step("second", submit_and_fail_once)]


def test_a_replay_neither_merges_nor_repeats_the_groups_of_steps():
    with bessemer.testing.eager(propagate=True) as calls:
        first, second = remind_twice.invoke()
    assert second.startswith(f"{first}-")
    assert [call.group for call in calls[1:]] == [first, second]
