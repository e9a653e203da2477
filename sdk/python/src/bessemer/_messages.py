"""Reserved messages."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from . import _operations as operations
from . import _schemas as schemas
from ._client import Client
from ._io import ASYNCIO, BLOCKING, Io, run
from ._request import Request
from ._values import Duration, bytes_field, decode, delay_milliseconds, milliseconds


class Message:
    """A reserved message. Its methods raise `Rejected` once the reservation is lost."""

    def __init__(self, client: Client, queue: str, source: schemas.Message) -> None:
        self.id = source["id"]
        """The id of the message."""
        self.raw = bytes_field(source, "body")
        """The body as bytes."""
        self.body: Any = decode(self.raw)
        """The JSON value. A body that is not JSON arrives as text or bytes."""
        self.deliveries = source["reserved_count"]
        """How often the message has been reserved, including this time."""
        self.attributes: dict[str, str | bytes] = {
            name: one["value"] if "value" in one else bytes_field(one, "value")
            for name, one in source.get("attributes", {}).items()
        }
        """The attributes that the message was posted with."""
        self.traceparent = source.get("traceparent")
        """The message's W3C trace context, or `None`."""
        self._client, self._queue, self._reservation = client, queue, source["reservation_id"]
        self._is_settled = False

    def __repr__(self) -> str:
        return f"<Message {self.id} of {self._queue}>"

    def ack(self) -> None:
        """Deletes the message."""
        run(self._ack(BLOCKING))

    async def aack(self) -> None:
        """Deletes the message."""
        await self._ack(ASYNCIO)

    def release(self, delay: Duration = 0) -> None:
        """Returns the message to its queue, where it can be reserved again after `delay`."""
        run(self._release(BLOCKING, delay))

    async def arelease(self, delay: Duration = 0) -> None:
        """Returns the message to its queue, where it can be reserved again after `delay`."""
        await self._release(ASYNCIO, delay)

    def bury(self) -> None:
        """Sets the message aside until it is kicked."""
        run(self._bury(BLOCKING))

    async def abury(self) -> None:
        """Sets the message aside until it is kicked."""
        await self._bury(ASYNCIO)

    def extend(self, reservation: Duration) -> None:
        """Keeps the message reserved for this long from now."""
        run(self._extend(BLOCKING, reservation))

    async def aextend(self, reservation: Duration) -> None:
        """Keeps the message reserved for this long from now."""
        await self._extend(ASYNCIO, reservation)

    async def _settle(self, io: Io, request: Request[Any]) -> None:
        self._is_settled = True
        await self._client._call(io, request)

    async def _ack(self, io: Io) -> None:
        self._is_settled = True
        await ack_all(io, [self])

    async def _release(self, io: Io, delay: Duration) -> None:
        body: schemas.ReleaseMessageRequest = {"reservation_id": self._reservation}
        body["delay_ms"] = delay_milliseconds(delay, "delay")
        await self._settle(io, operations.release_message(self._queue, self.id, body))

    async def _bury(self, io: Io) -> None:
        body: schemas.BuryMessageRequest = {"reservation_id": self._reservation}
        await self._settle(io, operations.bury_message(self._queue, self.id, body))

    async def _extend(self, io: Io, reservation: Duration) -> None:
        body: schemas.ExtendMessageRequest = {"reservation_id": self._reservation}
        body["timeout_ms"] = milliseconds(reservation, "reservation")
        await self._client._call(io, operations.extend_message(self._queue, self.id, body))


async def ack_all(io: Io, messages: Sequence[Message]) -> None:
    """Deletes 1 to 100 messages of one queue atomically."""
    handles: list[schemas.Handle] = [
        {"id": one.id, "reservation_id": one._reservation} for one in messages
    ]
    client, queue = messages[0]._client, messages[0]._queue
    await client._call(io, operations.ack_messages(queue, {"messages": handles}))


async def reserve(
    io: Io, client: Client, queue: str, count: int, wait: Duration, reservation: Duration | None
) -> list[Message]:
    body: schemas.ReserveMessagesRequest = {"count": count, "wait_ms": milliseconds(wait, "wait")}
    if reservation is not None:
        body["timeout_ms"] = milliseconds(reservation, "reservation")
    found = (await client._call(io, operations.reserve_messages(queue, body)))["messages"]
    # A retried request has no body for a message that was deleted in the meantime.
    return [Message(client, queue, one) for one in found if "body" in one or "body_base64" in one]
