"""The application of `test_sdk_cluster.py`."""

import asyncio
import contextvars
from concurrent.futures import ThreadPoolExecutor

import bessemer

contexts = []


@bessemer.task(retries=5, key_concurrency=2, rate="100/s")
def notify(user_id: int) -> str:
    return f"notified {user_id}"


@bessemer.task
def echo(*args, **kwargs):
    return [args, kwargs]


@bessemer.task(retries=3, retry_delay="1h")
def flaky(after):
    if not bessemer.current().is_retry:
        raise bessemer.Retry(after=after)
    bessemer.current().progress(40, "second try")
    return bessemer.current().original_id


@bessemer.task(retries=3)
def thumbnail(photo):
    if photo == "bad":
        raise bessemer.PermanentError("unsupported")
    return {photo} if photo == "set" else photo[:3].upper()


@bessemer.task
async def publish(results, album="none"):
    await asyncio.sleep(0)
    await bessemer.Queue("published").apost(album)
    return [None if isinstance(one, bessemer.TaskFailed) else one for one in results]


@bessemer.task(retries=1, retry_delay=0)
def parent(padding):
    is_retry = bessemer.current().is_retry
    photos = sorted((name + "x" * padding for name in "aabcdef"), reverse=is_retry)
    handle = bessemer.group(map(thumbnail.call, photos)).then(publish).submit()
    if not is_retry:
        raise RuntimeError("the first run fails after it has submitted")
    return handle.name


@bessemer.task
def post_from_threads():
    """The outcomes in a plain thread, and with the context of each task of this instance."""
    contexts.append(contextvars.copy_context())
    post = bessemer.Queue("threads").post
    with ThreadPoolExecutor(1) as pool:
        posts = [pool.submit(post, 0), *(pool.submit(one.run, post, 1) for one in contexts)]
    return [type(one.exception()).__name__ for one in posts]


@bessemer.task
def forward(body):
    if body == "bad":
        raise bessemer.PermanentError("unsupported")
    bessemer.Queue("forwarded").post(body)
