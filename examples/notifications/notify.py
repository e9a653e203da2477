"""Sends a notification, and decides from the provider's response whether and when to retry."""

import os
import urllib.error
import urllib.request


class NotSent(Exception):
    def __init__(self, status: int, retry: bool | int) -> None:
        super().__init__(f"status {status}")
        # False for no retry, or the seconds until the next try.
        self.bessemer_retry = retry


def send(text: object, _context: object) -> None:
    try:
        urllib.request.urlopen(os.environ["PROVIDER_URL"], str(text).encode(), timeout=10).close()
    except urllib.error.HTTPError as error:
        if error.code == 429:
            raise NotSent(error.code, retry=int(error.headers.get("Retry-After", 60))) from None
        if error.code < 500:
            raise NotSent(error.code, retry=False) from None
        raise
    print("sent", text)
