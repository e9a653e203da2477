"""A client of the language model's API, and the limits of our account there."""

import os
from collections.abc import Iterator

import httpx

import bessemer

REQUESTS = bessemer.Limit("llm-requests", rate="600/m", max_concurrency=8)
TOKENS = bessemer.Limit("llm-tokens", rate="200000/m")

client = httpx.Client(base_url=os.environ["LLM_URL"], timeout=120)


def count_tokens(text: str) -> int:
    return len(text) // 4 + 1


def check(response: httpx.Response) -> None:
    if response.status_code == 429:
        raise bessemer.current().back_off(response.headers.get("Retry-After"))
    if response.is_client_error:
        raise bessemer.PermanentError(f"The model refused with status {response.status_code}.")
    response.raise_for_status()


def summarize(text: str) -> Iterator[str]:
    with client.stream("POST", "/summaries", json={"text": text}) as response:
        check(response)
        yield from response.iter_text()


def embed(texts: list[str]) -> list[list[float]]:
    response = client.post("/embeddings", json={"texts": texts})
    check(response)
    vectors: list[list[float]] = response.json()
    return vectors
