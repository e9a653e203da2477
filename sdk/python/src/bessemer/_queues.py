"""Queues of JSON messages."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING, cast

from . import _operations as operations
from . import _schemas as schemas
from ._batches import send_batches, split
from ._client import Client
from ._consumer import Consumer, Flag
from ._context import default_client
from ._io import ASYNCIO, BLOCKING, Io, run
from ._messages import Message, reserve
from ._options import MessageOptions, api_fields
from ._values import Duration, check_json, encode

if TYPE_CHECKING:
    from typing_extensions import Unpack


class Queue:
    """A queue by its name. The constructor sends nothing, so it can run at import."""

    def __init__(self, name: str, *, client: Client | None = None) -> None:
        self.name, self._own_client = name, client

    def __repr__(self) -> str:
        return f"Queue({self.name!r})"

    @property
    def _client(self) -> Client:
        return self._own_client or default_client()

    def post(self, body: object, **options: Unpack[MessageOptions]) -> str:
        """Posts a JSON value, and returns the message's id. A missing queue is created."""
        return self.post_all([body], **options)[0]

    async def apost(self, body: object, **options: Unpack[MessageOptions]) -> str:
        """Posts a JSON value, and returns the message's id. A missing queue is created."""
        return (await self.apost_all([body], **options))[0]

    def post_all(self, bodies: Iterable[object], **options: Unpack[MessageOptions]) -> list[str]:
        """Posts in order, in atomic requests of up to 1,000 messages. May raise PartlyApplied."""
        return run(self._post(BLOCKING, bodies, options))

    async def apost_all(
        self, bodies: Iterable[object], **options: Unpack[MessageOptions]
    ) -> list[str]:
        """Posts in order, in atomic requests of up to 1,000 messages. May raise PartlyApplied."""
        return await self._post(ASYNCIO, bodies, options)

    def reserve(
        self, count: int = 1, *, wait: Duration = 0, reservation: Duration | None = None
    ) -> list[Message]:
        """Reserves up to `count` (at most 100) messages. `wait` is at most 30 seconds."""
        return run(reserve(BLOCKING, self._client, self.name, count, wait, reservation))

    async def areserve(
        self, count: int = 1, *, wait: Duration = 0, reservation: Duration | None = None
    ) -> list[Message]:
        """Reserves up to `count` (at most 100) messages. `wait` is at most 30 seconds."""
        return await reserve(ASYNCIO, self._client, self.name, count, wait, reservation)

    def status(self) -> schemas.Queue:
        """Its settings, and counts such as `size`, `ready` and `reserved`."""
        return run(self._client._call(BLOCKING, operations.get_queue(self.name)))

    async def astatus(self) -> schemas.Queue:
        """Its settings, and counts such as `size`, `ready` and `reserved`."""
        return await self._client._call(ASYNCIO, operations.get_queue(self.name))

    def redrive(self, *, to: str | None = None) -> int:
        """Gives failed messages another try, and returns how many were moved.

        A push queue sends its failed messages again. A dead-letter queue or an error queue returns
        its messages to their sources. With `to`, they go to that queue instead. A message that
        cannot be moved stays where it is.
        """
        return run(self._redrive(BLOCKING, to))

    async def aredrive(self, *, to: str | None = None) -> int:
        """As `redrive`."""
        return await self._redrive(ASYNCIO, to)

    def consume(
        self,
        handler: Callable[[Message], object],
        *,
        concurrency: int = 1,
        reservation: Duration = 60,
        stop: Flag | None = None,
    ) -> None:
        """Calls `handler` for each message, and acks it unless the handler raises.

        It runs until `stop` is set, or without one until SIGINT or SIGTERM, and then finishes the
        messages that it has. Their reservations are extended as long as it runs.
        """
        Consumer(self._client, self.name, handler, concurrency, reservation, stop).run_threads()

    async def aconsume(
        self,
        handler: Callable[[Message], Awaitable[object]],
        *,
        concurrency: int = 1,
        reservation: Duration = 60,
        stop: Flag | None = None,
    ) -> None:
        """As `consume`, with cancellation in place of signals."""
        await Consumer(self._client, self.name, handler, concurrency, reservation, stop).run_tasks()

    async def _redrive(self, io: Io, to: str | None) -> int:
        moved, cursor = 0, None
        while True:
            request = operations.redrive(self.name, {"to": to, "cursor": cursor})
            page = await self._client._call(io, request)
            moved += sum(message.get("result") == "moved" for message in page["messages"])
            if not (cursor := page.get("next")):
                return moved

    async def _post(self, io: Io, bodies: Iterable[object], options: MessageOptions) -> list[str]:
        if isinstance(bodies, (str, bytes, dict)):
            raise TypeError("post_all() takes a list of bodies. Use post() for one.")
        fields = api_fields(options, MessageOptions)
        key = fields.pop("idempotency_key", None)
        if attributes := fields.pop("attributes", None):
            fields["attributes"] = {name: {"value": value} for name, value in attributes.items()}
        messages = []
        for index, body in enumerate(bodies):
            check_json(body, f"Message {index + 1} for queue {self.name}", "body")
            messages.append(cast("schemas.NewMessage", {"body": encode(body), **fields}))
        if len(messages) > 1 and "deduplication_id" in fields:
            raise ValueError("A deduplication_id would drop all messages but the first.")
        batches = split(messages) if messages else []
        requests = [operations.post_messages(self.name, {"messages": one}) for one in batches]
        responses = await send_batches(io, self._client, requests, key)
        return [id for response in responses for id in response["ids"]]
