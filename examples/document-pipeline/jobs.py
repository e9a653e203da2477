"""Summarizes and embeds each part of an upload, and publishes it once a person has approved it."""

import sqlalchemy as sa

import bessemer
import llm
from db import Document, Session, Upload


@bessemer.task(retries=5, limit=[llm.REQUESTS, llm.TOKENS])
def summarize(number: int, part: str) -> str:
    summary = ""
    for token in llm.summarize(part):
        bessemer.current().emit({"part": number, "token": token})
        summary += token
    return summary


@bessemer.task(retries=5, limit=[llm.REQUESTS, llm.TOKENS], batch=50)
def embed(parts: list[str]) -> list[list[float]]:
    return llm.embed(parts)


def split(upload: Upload) -> list[str]:
    with Session() as session:
        text = session.scalar(sa.select(Document.text).where(upload.is_current())) or ""
    return [part for part in text.split("\n\n") if part.strip()]


def mark(upload: Upload, state: str, **columns: object) -> None:
    with Session.begin() as session:
        update = sa.update(Document).where(upload.is_current())
        session.execute(update.values(state=state, **columns))


@bessemer.task(retries=5)
def ingest(upload: Upload) -> None:
    parts = bessemer.step("split", split, upload)
    if not parts:  # The document was uploaded again or erased before this job started.
        return
    cost = llm.count_tokens
    summaries = bessemer.wait_tasks(
        "summarize",
        [summarize.options(cost=cost(part)).call(n, part) for n, part in enumerate(parts)],
    )
    vectors = bessemer.wait_tasks(
        "embed", [embed.options(cost=cost(part)).call(part) for part in parts]
    )
    bessemer.step("review", mark, upload, "review", summary="\n".join(summaries))
    bessemer.current().progress(90, "Ready for review")
    bessemer.wait_signal("approved", timeout="3d")
    bessemer.step("publish", mark, upload, "published", vectors=vectors)


@ingest.on_failure(retries=10)
def mark_failed(error: bessemer.TaskFailed, upload: Upload) -> None:
    mark(upload, "failed", error=str(error))


@ingest.on_cancel(retries=10)
def mark_cancelled(error: bessemer.TaskFailed, upload: Upload) -> None:
    mark(upload, "cancelled")
