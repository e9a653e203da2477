"""Has the worker mask secrets in a text that goes to the API instead of the log.

docs/reference/worker-protocol.md specifies the exchange. Outside a worker, nothing is changed.
"""

from __future__ import annotations

import os
import socket
from typing import Any

MASK = "***"
TIMEOUT_SECONDS = 10


def masked(text: str) -> str:
    """Returns only the mask if the worker does not respond."""
    address, key = os.environ.get("BESSEMER_MASK_ADDRESS"), os.environ.get("BESSEMER_MASK_KEY")
    if not (address and key and text):
        return text
    host, _, port = address.rpartition(":")
    try:
        with socket.create_connection((host, int(port)), TIMEOUT_SECONDS) as connection:
            connection.sendall((key + text).encode(errors="surrogatepass"))
            connection.shutdown(socket.SHUT_WR)
            with connection.makefile("rb") as response:
                return response.read().decode(errors="surrogatepass") or MASK
    except (OSError, ValueError):
        return MASK


def has_secret(value: object) -> bool:
    if "BESSEMER_MASK_ADDRESS" not in os.environ or value is None:
        return False
    try:
        text = f"{value!r} {value}" if isinstance(value, BaseException) else repr(value)
    except Exception:  # Then no reader can print it either.
        return False
    return masked(text) != text


def masked_value(value: Any) -> Any:
    """Keeps dictionaries, lists and tuples. Any other object with a secret becomes text."""
    if not has_secret(value):
        return value
    if isinstance(value, dict):
        return {masked_value(key): masked_value(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        items = [masked_value(item) for item in value]
        return items if isinstance(value, list) else tuple(items)
    return masked(str(value))
