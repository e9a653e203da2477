"""Stands in for the API of a language model. A summary is the first sentence of its text.

It refuses a text with the word "forbidden", and throttles the first request for one with "busy".
"""

import asyncio
import re
from collections.abc import AsyncIterator
from typing import Annotated

from fastapi import Body, FastAPI, HTTPException
from fastapi.responses import StreamingResponse

app = FastAPI()
throttled: set[str] = set()


async def generate(text: str) -> AsyncIterator[str]:
    for word in re.findall(r"\s*\S+", "".join(text.partition(".")[:2])):
        yield word
        await asyncio.sleep(0.05)


@app.post("/summaries")
async def summarize(text: Annotated[str, Body(embed=True)]) -> StreamingResponse:
    if "forbidden" in text:
        raise HTTPException(400)
    if "busy" in text and text not in throttled:
        throttled.add(text)
        raise HTTPException(429, headers={"Retry-After": "1"})
    return StreamingResponse(generate(text), media_type="text/plain")


@app.post("/embeddings")
async def embed(texts: Annotated[list[str], Body(embed=True)]) -> list[list[float]]:
    return [[len(text), len(text.split())] for text in texts]
