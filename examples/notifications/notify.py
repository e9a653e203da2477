"""Sends a notification, and decides from the provider's response whether and when to retry."""

import os
import urllib.error
import urllib.request

import bessemer


@bessemer.task(retries=20, rate="100/s", key_rate="5/s", key_concurrency=2)
def notify(text: str) -> None:
    try:
        urllib.request.urlopen(os.environ["PROVIDER_URL"], text.encode(), timeout=10).close()
    except urllib.error.HTTPError as error:
        if error.code == 429:
            raise bessemer.Retry(after=int(error.headers.get("Retry-After", 60))) from None
        if error.code < 500:
            raise bessemer.PermanentError(f"status {error.code}") from None
        raise
    print("sent", text)
