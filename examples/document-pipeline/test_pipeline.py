"""The whole application in eager mode, which needs no cluster, worker or network."""

import json
from collections.abc import Iterator

import pytest
from fastapi.testclient import TestClient

import bessemer
import db
import llm
import stand_in
import web
from bessemer.testing import Eager

client = TestClient(web.app)


@pytest.fixture(autouse=True)
def requests(bessemer_eager: Eager, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    """Provides the paths of the requests that the model has received."""
    paths: list[str] = []
    monkeypatch.setattr(llm, "client", TestClient(stand_in.app))
    llm.client.event_hooks["request"].append(lambda request: paths.append(request.url.path))
    db.Base.metadata.create_all(db.engine)
    yield paths
    db.Base.metadata.drop_all(db.engine)


def upload(text: str, customer: str = "acme") -> str:
    response = client.put(f"/customers/{customer}/documents/report", json={"text": text})
    return "/uploads/{document}/{version}".format(**response.raise_for_status().json())


def field(url: str, name: str = "state") -> str:
    return str(client.get(url).raise_for_status().json()[name])


def test_an_upload_is_published_after_its_approval(requests: list[str]) -> None:
    url = upload("Ore melts. Slowly.\n\nAir burns carbon. Quickly.")
    assert (field(url), field(url, "summary")) == ("review", "Ore melts.\nAir burns carbon.")
    assert client.post(f"{url}/approve").status_code == 204
    assert field(url) == "published"
    assert requests == ["/summaries", "/summaries", "/embeddings"]
    with db.Session() as session:
        assert session.query(db.Document).one().vectors == [[18, 3], [26, 4]]


def test_the_page_gets_the_summary_as_events() -> None:
    url = upload("Ore melts. Slowly.")
    client.post(f"{url}/approve")
    lines = client.get(f"{url}/events").text.splitlines()
    events = [json.loads(line.removeprefix("data:")) for line in lines if line.startswith("data:")]
    assert "".join(one["value"]["token"] for one in events if one["kind"] == "item") == "Ore melts."
    assert events[-1]["state"] == "complete"


def test_a_newer_upload_cancels_the_older_job() -> None:
    old, new = upload("A draft."), upload("The final text.")
    assert client.post(f"{old}/approve").status_code == 404
    assert (field(new), field(new, "summary")) == ("review", "The final text.")
    states = [job["state"] for job in bessemer.list_tasks(function="ingest")]
    assert sorted(states) == ["cancelled", "delayed"]


def test_a_throttled_request_is_repeated(requests: list[str]) -> None:
    assert field(upload("A busy day.")) == "review"
    assert requests.count("/summaries") == 2


def test_a_refused_part_marks_the_row() -> None:
    url = upload("Fine.\n\nThis is forbidden.")
    assert field(url) == "failed"
    assert "status 400" in field(url, "error")
    assert client.post(f"{url}/approve").status_code == 409


def test_a_missing_approval_marks_the_row(bessemer_eager: Eager) -> None:
    url = upload("Nobody reads this.")
    bessemer_eager.advance("3d")
    assert field(url) == "failed"


def test_a_cancellation_marks_the_row() -> None:
    url = upload("A mistake.")
    assert client.post(f"{url}/cancel").status_code == 204
    assert field(url) == "cancelled"


def test_erasing_a_customer_leaves_the_others() -> None:
    erased, kept = upload("Private."), upload("Other.", customer="globex")
    assert client.delete("/customers/acme").status_code == 204
    assert client.get(erased).status_code == 404
    assert list(bessemer.list_tasks(key="acme")) == []
    assert client.post(f"{kept}/approve").status_code == 204
