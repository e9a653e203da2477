"""Limits that several functions share, and the settings of single keys."""

from __future__ import annotations

import re
from typing import Any

from . import _operations as operations
from . import _schemas as schemas
from ._client import Client
from ._context import default_client
from ._io import ASYNCIO, BLOCKING, Io, run
from ._request import Request

NAME = r"(?!none\Z)[A-Za-z0-9][A-Za-z0-9._-]{0,63}"
RATE = r"[1-9]\d*/\d*[a-z]+"
RESET = {"concurrency": 0, "rate": "none", "paused": False}


def checked(**settings: int | str | None) -> dict[str, Any]:
    """Omits None. It refuses 0, which the API reads as "no limit" instead of "no task"."""
    given = {name: value for name, value in settings.items() if value is not None}
    for name, value in given.items():
        if name.endswith("rate"):
            if not (isinstance(value, str) and re.fullmatch(RATE, value)):
                raise ValueError(
                    f'{name} must be a rate such as "100/s" or "20/15m", not {value!r}'
                )
        elif not isinstance(value, int) or isinstance(value, bool) or value < 1:
            raise ValueError(f"{name} must be a whole number of 1 or more, not {value!r}")
        elif name.endswith("burst") and (rate := name.replace("burst", "rate")) not in given:
            raise ValueError(f"{name} needs {rate}")
    return given


def key_values(concurrency: int | None, rate: str | None, burst: int | None) -> dict[str, Any]:
    if values := checked(concurrency=concurrency, rate=rate, burst=burst):
        return values
    raise TypeError("set_key needs concurrency or rate. To remove a key's values, use reset_key.")


class KeyControls:
    """Changes single keys of a shared limit or a function. It needs the permission `limit:NAME`."""

    def set_key(
        self,
        key: str | int,
        *,
        concurrency: int | None = None,
        rate: str | None = None,
        burst: int | None = None,
    ) -> None:
        """Gives a key its own values in place of `key_concurrency`, `key_rate` and `key_burst`.

        If you omit `concurrency` or `rate`, that value is unchanged. `burst` needs `rate`.

        This method, and those that pause, resume and reset a key, need the permission `limit:NAME`,
        where `NAME` is the name of the limit or the function. Tasks lack it by default.
        """
        run(self._change_key(BLOCKING, key, key_values(concurrency, rate, burst)))

    async def aset_key(
        self,
        key: str | int,
        *,
        concurrency: int | None = None,
        rate: str | None = None,
        burst: int | None = None,
    ) -> None:
        """Gives a key its own values in place of `key_concurrency`, `key_rate` and `key_burst`.

        If you omit `concurrency` or `rate`, that value is unchanged. `burst` needs `rate`.

        This method, and those that pause, resume and reset a key, need the permission `limit:NAME`,
        where `NAME` is the name of the limit or the function. Tasks lack it by default.
        """
        await self._change_key(ASYNCIO, key, key_values(concurrency, rate, burst))

    def pause_key(self, key: str | int) -> None:
        """Starts no more tasks with this key until it is resumed. Running tasks continue."""
        run(self._change_key(BLOCKING, key, {"paused": True}))

    async def apause_key(self, key: str | int) -> None:
        """Starts no more tasks with this key until it is resumed. Running tasks continue."""
        await self._change_key(ASYNCIO, key, {"paused": True})

    def resume_key(self, key: str | int) -> None:
        """Ends the key's pause, including one from `Attempt.back_off`."""
        run(self._change_key(BLOCKING, key, {"paused": False}))

    async def aresume_key(self, key: str | int) -> None:
        """Ends the key's pause, including one from `Attempt.back_off`."""
        await self._change_key(ASYNCIO, key, {"paused": False})

    def reset_key(self, key: str | int) -> None:
        """Removes the key's own values, and resumes it."""
        run(self._change_key(BLOCKING, key, RESET))

    async def areset_key(self, key: str | int) -> None:
        """Removes the key's own values, and resumes it."""
        await self._change_key(ASYNCIO, key, RESET)

    async def _change_key(self, io: Io, key: str | int, fields: dict[str, Any]) -> None:
        if key is None or key == "":
            raise ValueError(f"A key cannot be {key!r}.")
        client, request = self._key_request({"key": str(key), **fields})
        await (client or default_client())._call(io, request)

    def _key_request(self, body: Any) -> tuple[Client | None, Request[schemas.KeySettingsOutput]]:
        raise NotImplementedError


class Limit(KeyControls):
    """One limit for all functions that have it as their `limit`, beside their own limits.

    The settings mean the same as those of `task`. Creating the object sends nothing. A worker or
    `bessemer deploy` applies the limit together with the functions that use it, and the manifest's
    `[limits.NAME]` table overrides its settings.

    With settings, the limit is created or updated, and has no other settings. All declarations of a
    name in one application must agree. Without any, the limit is created if it is missing, and
    otherwise keeps its settings. If a function's `limit` is only a name, that limit must exist
    already, or be declared by another function or in the manifest.

    Args:
        name: It has 1 to 64 ASCII letters, digits, dots, dashes or underscores, starts with a
            letter or a digit, and is not `none`.
        client: The client that changes the settings of keys.
    """

    def __init__(
        self,
        name: str,
        *,
        max_concurrency: int | None = None,
        key_concurrency: int | None = None,
        rate: str | None = None,
        burst: int | None = None,
        key_rate: str | None = None,
        key_burst: int | None = None,
        client: Client | None = None,
    ) -> None:
        if not (isinstance(name, str) and re.fullmatch(NAME, name)):
            raise ValueError(
                "A limit's name has 1 to 64 ASCII letters, digits, dots, dashes or underscores, "
                f'starts with a letter or a digit, and is not "none". {name!r} is invalid.'
            )
        self.name = name
        self._client = client
        self._settings = checked(
            max_concurrency=max_concurrency,
            key_concurrency=key_concurrency,
            rate=rate,
            burst=burst,
            key_rate=key_rate,
            key_burst=key_burst,
        )

    def __repr__(self) -> str:
        return f"<bessemer.Limit {self.name}>"

    def _key_request(self, body: Any) -> tuple[Client | None, Request[schemas.KeySettingsOutput]]:
        return self._client, operations.set_limit_key(self.name, body)
