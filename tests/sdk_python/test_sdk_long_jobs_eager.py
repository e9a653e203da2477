"""Suspension, hooks, superseding, listing and erasing in the Python SDK, without a cluster."""

import asyncio
import concurrent.futures
import threading
from dataclasses import dataclass

import fastapi
import pytest
import sqlalchemy as sa
from fastapi.testclient import TestClient

import bessemer
from bessemer import testing
from bessemer.sqlalchemy import Outbox, outbox_table

EVENTS = []
requests, tokens = bessemer.Limit("requests", rate="9/s"), bessemer.Limit("tokens", rate="99/s")


@dataclass
class Upload:
    id: int


@bessemer.task(retries=1, aliases=["review"], limit=[requests, "other", tokens])
def approve(upload: Upload, timeout="3d"):
    bessemer.step("start", EVENTS.append, f"start {upload.id}")
    return 1 / bessemer.wait_signal("approved", timeout)


@approve.on_failure
@approve.on_cancel(retries=2)
async def clean_up(error, given, timeout):
    cause = "superseded" if error.superseded else error.error_type or error.state
    EVENTS.append(f"{cause} {given.id}")


@bessemer.task
def nap(*days):
    for at, count in enumerate(days):
        bessemer.sleep(f"nap-{at}", f"{count}d")
        bessemer.step(f"wake-{at}", EVENTS.append, f"{days}[{at}]")


@bessemer.task
def parent(id):
    bessemer.step("detach", lambda: approve.submit(Upload(id + 1)).id)
    return bessemer.wait_tasks("children", [approve.call(Upload(id + 2))])


@pytest.fixture(autouse=True)
def eager():
    EVENTS.clear()
    with testing.eager() as calls:
        yield calls


def states(**filters):
    return [task["state"] for task in bessemer.list_tasks(**filters)][::-1]


def test_a_job_stays_suspended_until_its_signal(eager):
    handle = approve.options(reference="first").submit(Upload(1))
    eager.advance("71h")
    for timeout in 0, 30:
        pytest.raises(bessemer.ResultTimeout, handle.result, timeout).match("signal 'approved'")
    assert (handle.status()["state"], handle.status()["wait"]["kind"]) == ("delayed", "signal")
    assert bessemer.TaskHandle.find("first").signal("approved", 4) == 4
    assert (handle.status()["state"], handle.result(), EVENTS) == ("complete", 0.25, ["start 1"])


def test_time_ends_waits_in_their_order(eager):
    waiting = approve.submit(Upload(1))
    nap.submit(1, 3, 9)
    nap.submit(2)
    asyncio.run(eager.aadvance("4d"))
    assert EVENTS[1:] == ["(1, 3, 9)[0]", "(2,)[0]", "WaitTimeout 1", "(1, 3, 9)[1]"]
    pytest.raises(bessemer.Rejected, waiting.signal, "approved")


def test_a_wait_for_a_result_ends_only_the_waits_of_its_job():
    other, sleeping = approve.submit(Upload(1)), nap.submit(9, 9)
    pytest.raises(bessemer.ResultTimeout, sleeping.result, 0).match("sleep 'nap-0'")
    assert sleeping.result(timeout=1) is None
    assert other.status()["state"] == "delayed"
    pytest.raises(bessemer.TaskFailed, other.result).match("WaitTimeout")


def test_a_result_that_can_never_arrive_is_an_error():
    endless = bessemer.group([approve.call(Upload(1), None)]).submit()
    pytest.raises(bessemer.ResultTimeout, endless.result).match("signal 'approved'")
    pytest.raises(bessemer.ResultTimeout, list, approve.submit(Upload(2), None).stream())
    itself = bessemer.task(name="itself")(
        lambda: bessemer.TaskHandle(bessemer.current().task_id).result()
    )
    pytest.raises(bessemer.TaskFailed, itself.invoke).match("cannot end first")


def test_a_parent_continues_when_its_suspended_child_ends(eager):
    handle = parent.submit(10)
    assert handle.status()["wait"]["kind"] == "tasks"
    bessemer.TaskHandle(eager[-1].id).signal("approved", 2)
    assert (handle.status()["state"], handle.result()) == ("complete", [0.5])


def test_the_failure_hook_runs_once_with_the_error_of_the_result():
    seen = []

    @bessemer.task(retries=2, pool="gpu", rate="1/s", aliases=["old"])
    def failing(upload: Upload, *, force=False):
        raise KeyError("gone")

    @failing.on_failure
    def record(error, upload, force):
        seen.append((str(error), error.traceback, upload, force, bessemer.current().key))

    with pytest.raises(bessemer.TaskFailed) as raised:
        failing.options(key="acme").invoke(upload=Upload(1))
    assert seen == [(str(raised.value), raised.value.traceback, Upload(1), False, "acme")]
    assert failing._settings["on_failure"] == "code:failing.on_failure"
    _, hook = failing._hooks["on_failure"]
    assert hook._settings == {"pool": "gpu", "aliases": ["old.on_failure"]}
    with testing.eager(propagate=True), pytest.raises(KeyError):
        failing.submit(Upload(2))
    assert len(seen) == 2


def test_hooks_of_a_batch_and_of_a_callback():
    @bessemer.task(batch=9)
    def check(uploads: list[Upload]):
        return [ValueError() if one.id else 0 for one in uploads]

    @bessemer.task
    def total(results, upload: Upload):
        raise ValueError

    check.on_failure(lambda error, upload: EVENTS.append(upload))
    total.on_failure(lambda error, results, upload: EVENTS.append((results[0], upload)))
    bessemer.group(check.call(Upload(id)) for id in range(3)).then(total, Upload(9)).submit()
    assert EVENTS == [Upload(1), Upload(2), (0, Upload(9))]


def test_cancelling_a_parent_cancels_the_children_of_its_wait():
    assert parent.submit(10).cancel()
    assert states(function=approve) == ["delayed", "cancelled"]
    assert EVENTS == ["start 11", "start 12", "cancelled 12"]


def test_the_highest_number_wins_and_is_remembered():
    def submit(number, function=approve):
        return function.options(unique="doc", supersede=number).submit(Upload(number))

    old, new = submit(1), submit(3, bessemer.function("review"))
    assert pytest.raises(bessemer.TaskFailed, old.result).value.superseded
    new.signal("approved", 1)
    assert pytest.raises(bessemer.TaskFailed, submit(2).result).value.superseded
    assert [(one.id, one.existed) for one in [submit(3)]] == [(new.id, True)]
    assert EVENTS == ["start 1", "superseded 1", "start 3", "superseded 2"]


def test_superseding_cancels_all_descendants():
    for number in 10, 20:
        parent.options(unique="doc", supersede=number).submit(number)
    assert sorted(EVENTS[2:4]) == ["superseded 11", "superseded 12"]
    assert states(function=parent) == ["cancelled", "delayed"]


def test_a_running_job_is_superseded_from_another_thread():
    started, release = threading.Event(), threading.Event()

    @bessemer.task
    def slow(number):
        if number == 1:
            started.set()
            assert release.wait(60)
        return bessemer.step("save", int, number)

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        old = pool.submit(slow.options(unique="doc", supersede=1).submit, 1)
        assert started.wait(60)
        new = slow.options(unique="doc", supersede=2).submit(2)
        state = new.status()["state"]
        release.set()
        assert (state, new.result()) == ("delayed", 2)
    assert (old.result().status()["superseded"], old.result().steps()) == (True, [])


def test_a_suspended_job_keeps_its_unique_value():
    unique = approve.options(unique="doc")
    first = unique.submit(Upload(1))
    assert unique.submit(Upload(2)).id == first.id
    for id in 3, 4:
        unique.options(replace=True).submit(Upload(id))
    first.signal("approved", 1)
    assert EVENTS == ["start 1", "start 4"]


def test_a_job_waits_while_a_release_does_not_fit_it(eager):
    def release(function):
        return bessemer.task(name="released")(function)

    handle = release(lambda id: bessemer.wait_signal("go")).submit(1)
    broken = release(lambda id, language: None)
    broken.on_failure(lambda *_: pytest.fail("A job that waits has not failed."))
    handle.signal("go")
    assert handle.status()["unfit"]
    pytest.raises(bessemer.ResultTimeout, handle.result).match("missing a required.*language")
    release(lambda id, language="en": language)
    eager.advance("1m")
    assert handle.result() == "en"
    pytest.raises(bessemer.TaskFailed, bessemer.function("released").invoke).match("missing")


def test_listing_and_erasing_a_customer():
    parent.options(key="acme").submit(10)
    approve.options(key="acme").submit(Upload(1)).signal("approved", 0)
    approve.options(key="globex").submit(Upload(2))
    assert states(key="acme") == ["delayed"] * 3 + ["error", "complete"]
    assert len(states(key="acme", state=["suspended", "error"])) == 4

    async def listed():
        return [task["code"] async for task in bessemer.alist_tasks(state="complete")]

    assert asyncio.run(listed()) == ["approve.on_failure"]
    first = bessemer.delete_tasks(key="acme")
    assert (first.deleted, len(first.kept)) == (2, 3)
    EVENTS.clear()
    erased = asyncio.run(bessemer.adelete_tasks(key="acme", cancel=True))
    assert (erased, EVENTS, states()) == (bessemer.Deletion(3, {}), [], ["delayed"])


def test_erasing_a_function_includes_its_aliases_and_hooks():
    bessemer.function("review").submit(Upload(1)).cancel()
    assert (bessemer.delete_tasks(function=approve).deleted, states()) == (2, [])


def test_a_web_application_with_an_outbox(tmp_path):
    engine = sa.create_engine(f"sqlite:///{tmp_path}/shop")
    outbox_table(sa.MetaData()).create(engine)
    outbox, app = Outbox(engine, sweep=False), fastapi.FastAPI()

    @app.post("/uploads/{id}")
    def upload(id: int):
        job = approve.options(unique="doc", supersede=id, reference=id, cost={tokens: 5})
        with sa.orm.Session(engine) as session, session.begin():
            outbox.submit(session, job.call(Upload(id)))

    @app.post("/uploads/{id}/approval")
    async def approval(id: int):
        handle = await bessemer.TaskHandle.afind(id)
        await handle.asignal("approved", 2)
        return await handle.aresult()

    with TestClient(app) as client:
        for id in 1, 3, 2:
            client.post(f"/uploads/{id}")
        assert client.post("/uploads/3/approval").json() == 0.5
    engine.dispose()
    assert EVENTS == ["start 1", "superseded 1", "start 3", "superseded 2"]


def test_costs_and_limits_as_they_are_sent(eager):
    assert approve._settings["limits"] == {"limit": ["requests", "other", "tokens"]}
    assert approve._settings["shared_limit"] == [{"rate": "9/s"}, None, {"rate": "99/s"}]
    task = approve.options(cost=7).options(cost={tokens: 9, "other": 1}).call(Upload(1))._task()
    assert (task["limit_costs"], "cost" in task) == ({"tokens": 9, "other": 1}, False)
    assert task["checked_arguments"]
    assert "checked_arguments" not in bessemer.function("approve").call()._task()
    approve.options(cost={tokens: 9}).submit(Upload(1))
    assert eager[0].options == {"cost": {"tokens": 9}}
    bessemer.Schedule("nightly").set(nap.options(cost=3).call(), every="1d")
    assert bessemer.Schedule("nightly").status()["task"].keys() == {"code", "payload", "cost"}


NUMBERED = nap.options(unique="doc", supersede=1)
COPY = bessemer.task(approve.__wrapped__, name="copy")
BAD_INPUT = {
    "needs unique": lambda: nap.options(supersede=1).call(),
    "Omit replace": lambda: NUMBERED.options(replace=True).call(),
    "supersede must be": lambda: nap.options(supersede=-1),
    "member of a group cannot have unique": lambda: bessemer.group([NUMBERED.call()]),
    "repeats cannot have supersede": lambda: bessemer.Schedule("s").set(NUMBERED.call(), every=10),
    "from 1 to": lambda: nap.options(cost=0),
    "limit must be": lambda: bessemer.task(limit=[7]),
    r"parameters \(error, upload, timeout\)": lambda: COPY.on_failure(lambda upload: None),
    "already has": lambda: approve.on_cancel(lambda *_: None),
    "cannot have the setting batch": lambda: nap.on_cancel(print, batch=2),
    "plain function": lambda: nap.on_cancel(parent),
    "program that defines it": lambda: bessemer.function("nap").on_cancel(print),
    "state must be": lambda: bessemer.list_tasks(state="done"),
    "cannot be None": lambda: bessemer.list_tasks(key=None),
    "not of parent": lambda: nap.submit().retry(parent.call(1)),
    "without options": lambda: nap.submit().retry(nap.options(delay=1).call()),
}


@pytest.mark.parametrize("message", BAD_INPUT)
def test_bad_input(message):
    pytest.raises((TypeError, ValueError), BAD_INPUT[message]).match(message)
