"""The web application. A real one must also check that the signed-in user owns the document."""

import json
from collections.abc import AsyncIterator
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import sqlalchemy as sa
from fastapi import Body, Depends, FastAPI, Header, HTTPException
from fastapi.responses import FileResponse, StreamingResponse

import bessemer
from db import Document, Session, Upload, outbox
from jobs import ingest

app = FastAPI()


def reference(upload: Upload) -> str:
    return f"upload-{upload.document}-{upload.version}"


@app.put("/customers/{customer}/documents/{name}")
def put(customer: str, name: str, text: Annotated[str, Body(embed=True, pattern=r"\S")]) -> Upload:
    columns = {"text": text, "state": "processing", "summary": None, "error": None}
    update = sa.update(Document).filter_by(customer=customer, name=name).returning(Document)
    with Session.begin() as session:
        row = session.scalar(update.values(version=Document.version + 1, **columns))
        if row is None:
            session.add(row := Document(customer=customer, name=name, **columns))
            session.flush()
        upload = Upload(row.id, row.version)
        job = ingest.options(
            key=customer, unique=row.id, supersede=row.version, reference=reference(upload)
        )
        outbox.submit(session, job.call(upload))
    return upload


def find_row(upload: Annotated[Upload, Depends()]) -> Document:
    with Session() as session:
        if row := session.scalar(sa.select(Document).where(upload.is_current())):
            return row
    raise HTTPException(404, "This upload was replaced or erased.")


Row = Annotated[Document, Depends(find_row)]


def find_job(row: Row) -> bessemer.TaskHandle[None]:
    if job := bessemer.TaskHandle.find(reference(Upload(row.id, row.version))):
        return job
    raise HTTPException(404, "This upload's job is still in the outbox, or is no longer kept.")


Job = Annotated[bessemer.TaskHandle[None], Depends(find_job)]


@app.get("/uploads/{document}/{version}")
def status(row: Row) -> dict[str, str | None]:
    return {"state": row.state, "summary": row.summary, "error": row.error}


@app.get("/uploads/{document}/{version}/events")
def events(job: Job, last_event_id: Annotated[str | None, Header()] = None) -> StreamingResponse:
    async def relay() -> AsyncIterator[str]:
        async for event in job.astream(after=last_event_id, children=True):
            yield f"id: {event.cursor}\ndata: {json.dumps(asdict(event))}\n\n"

    headers = {"Cache-Control": "no-store", "X-Accel-Buffering": "no"}
    return StreamingResponse(relay(), media_type="text/event-stream", headers=headers)


@app.post("/uploads/{document}/{version}/approve", status_code=204)
def approve(row: Row, job: Job) -> None:
    if row.state != "review":
        raise HTTPException(409, f"This upload is {row.state}, and not in review.")
    job.signal("approved")


@app.post("/uploads/{document}/{version}/cancel", status_code=204)
def cancel(job: Job) -> None:
    if not job.cancel():
        raise HTTPException(409, "This upload's job has already ended.")


@app.delete("/customers/{customer}", status_code=204)
def erase(customer: str) -> None:
    # The rows go first, so that a job which is still in the outbox finds no text.
    with Session.begin() as session:
        session.execute(sa.delete(Document).filter_by(customer=customer))
    if bessemer.delete_tasks(key=customer, cancel=True).kept:
        raise HTTPException(503, "Some jobs are still stopping. Repeat the request.")


@app.get("/")
def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("page.html"))
