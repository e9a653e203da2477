"""Only type-checked. `mypy --strict` fails if a line that is marked as an error has none."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, assert_type
from uuid import uuid4

import bessemer.testing


@bessemer.task(retries=5, key_concurrency=2, rate="100/s")
def notify(user_id: int) -> str:
    return str(user_id)


@bessemer.task
async def count(results: list[str | bessemer.TaskFailed]) -> int:
    return len(results)


@bessemer.task(batch=50, batch_wait="2s")
def embed(texts: list[str]) -> list[list[float]]:
    return [[0.5] for _ in texts]


@bessemer.task(batch=50, retries=3)
def parse(texts: Sequence[str], base: int = 10) -> list[int | Exception]:
    return [int(text, base) if text else ValueError() for text in texts]


@bessemer.task(batch=50)
async def fetch(urls: list[str]) -> list[bytes | BaseException]:
    return [url.encode() for url in urls]


@bessemer.task(batch=50)
def store(rows: list[int]) -> None:
    pass


@bessemer.task(batch=50)
async def send(rows: list[int]) -> None:
    pass


@bessemer.task(batch=50)
def check(rows: list[int]) -> list[ValueError | None] | None:
    return None


async def batches() -> None:
    assert_type(embed.submit("x").result(), list[float])
    assert_type(embed(["x"]), list[list[float]])
    assert_type(embed.options(key="acme")(["x"]), list[list[float]])
    assert_type(parse.options(key="acme").invoke("7"), int)
    assert_type(parse(["7"]), list[int | Exception])
    assert_type(await fetch.ainvoke("x"), bytes)
    assert_type(await fetch(["x"]), list[bytes | BaseException])
    assert_type(store.invoke(7), None)
    assert_type(send.invoke(7), None)
    assert_type(check.invoke(7), None)
    assert_type(bessemer.group([parse.call("7")]).submit().result(), list[int])
    assert_type(bessemer.wait_tasks("all", [parse.call("7")]), list[int])
    assert_type(bessemer.current().items[0], bessemer.BatchItem)
    bessemer.serve([embed, fetch, store])
    embed.submit(["x"])  # type: ignore[arg-type]
    embed("x")  # type: ignore[arg-type]
    bessemer.task(batch=5)(lambda first, second: None)  # type: ignore[call-overload]


async def streams(handle: bessemer.TaskHandle[str]) -> None:
    output = bessemer.StreamOutput()
    for event in handle.stream(children=True):
        output.apply(event)
        assert_type(event.value, Any)
    async for event in handle.astream(after="7"):
        assert_type(event, bessemer.StreamEvent)
        assert event.kind != "finish"  # type: ignore[comparison-overlap]
    assert_type(await handle.astream_url(ttl="5m"), str)


@dataclass
class Upload:
    id: int


tokens = bessemer.Limit("tokens", rate="1000/m")


@bessemer.task(limit=[tokens, "requests"], aliases=["load"])
async def ingest(upload: Upload) -> Upload:
    assert_type(await bessemer.await_signal("approved", "3d", type=Upload), Upload)
    assert_type(bessemer.wait_signal("sent"), Any)
    return upload


@ingest.on_failure
@ingest.on_cancel(retries=5)
def clean_up(error: bessemer.TaskFailed, upload: Upload) -> bool:
    return error.superseded


@embed.on_failure
async def forget(error: bessemer.TaskFailed, text: str) -> None:
    pass


async def long_jobs(eager: bessemer.testing.Eager) -> None:
    handle = ingest.options(unique=uuid4(), supersede=7, cost={tokens: 9}).submit(Upload(7))
    assert_type(handle.retry(ingest.call(Upload(8))).result(), Upload)
    assert_type(clean_up(bessemer.TaskFailed("lost"), Upload(7)), bool)
    assert_type([task["id"] for task in bessemer.list_tasks(state="suspended")], list[str])
    assert_type([task["id"] async for task in bessemer.alist_tasks(function=ingest)], list[str])
    assert_type(bessemer.delete_tasks(key="acme", cancel=True, wait="1m").deleted, int)
    await eager.aadvance("3d")
    assert_type(eager[0].name, str)
    notify.on_failure(clean_up)  # type: ignore[arg-type]
    handle.retry(notify.call(7))  # type: ignore[arg-type]
    bessemer.list_tasks(state="done")  # type: ignore[arg-type]


async def accepted() -> None:
    assert_type(notify(7), str)
    assert_type(bessemer.task("text".center, name="center").invoke(9), str)
    async with bessemer.serving([notify, count, bessemer], concurrency=8):
        pass
    assert_type(notify.options(key="acme").submit(7).result(timeout=30), str)
    assert_type(await count([]), int)
    assert_type(await (await count.asubmit([])).aresult(), int)
    group = bessemer.group(notify.call(n) for n in range(3))
    assert_type(group.submit().result(), list[str])
    assert_type(group.then(count).submit().result(), int)
    assert_type(bessemer.step("notify", notify, 7), str)
    assert_type(await bessemer.astep("again", accepted), None)
    assert_type(bessemer.wait_tasks("all", [notify.call(7)]), list[str])


def refused() -> None:
    bessemer.step("notify", notify, "7")  # type: ignore[arg-type]
    notify.submit("7")  # type: ignore[arg-type]
    notify.options(key="acme").call()  # type: ignore[call-arg]
    notify.options(kee="acme")  # type: ignore[call-arg]
    bessemer.task(retrys=5)  # type: ignore[call-overload]
    bessemer.serve([accepted])  # type: ignore[list-item]
    notify.delay(7)  # type: ignore[attr-defined]
