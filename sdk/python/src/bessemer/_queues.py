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
    """A queue of JSON messages. The constructor sends nothing, so it can run at import."""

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
        """Posts the values in order, in atomic requests of up to 1,000, and returns their ids.

        Raises:
            PartlyApplied: The batch needed several requests, and a later one failed.
        """
        return run(self._post(BLOCKING, bodies, options))

    async def apost_all(
        self, bodies: Iterable[object], **options: Unpack[MessageOptions]
    ) -> list[str]:
        """Posts the values in order, in atomic requests of up to 1,000, and returns their ids.

        Raises:
            PartlyApplied: The batch needed several requests, and a later one failed.
        """
        return await self._post(ASYNCIO, bodies, options)

    def reserve(
        self, count: int = 1, *, wait: Duration = 0, reservation: Duration | None = None
    ) -> list[Message]:
        """Reserves messages for a loop of your own, and returns them. The list may be empty.

        Args:
            count: The most messages to reserve, up to 100.
            wait: How long to wait for a message, up to 30 seconds.
            reservation: How long the messages stay reserved. The default is the queue's.
        """
        return run(reserve(BLOCKING, self._client, self.name, count, wait, reservation))

    async def areserve(
        self, count: int = 1, *, wait: Duration = 0, reservation: Duration | None = None
    ) -> list[Message]:
        """Reserves messages for a loop of your own, and returns them. The list may be empty.

        Args:
            count: The most messages to reserve, up to 100.
            wait: How long to wait for a message, up to 30 seconds.
            reservation: How long the messages stay reserved. The default is the queue's.
        """
        return await reserve(ASYNCIO, self._client, self.name, count, wait, reservation)

    def status(self) -> schemas.Queue:
        """Returns the queue's settings, and counts such as `size`, `ready` and `reserved`."""
        return run(self._client._call(BLOCKING, operations.get_queue(self.name)))

    async def astatus(self) -> schemas.Queue:
        """Returns the queue's settings, and counts such as `size`, `ready` and `reserved`."""
        return await self._client._call(ASYNCIO, operations.get_queue(self.name))

    def redrive(self, *, to: str | None = None) -> int:
        """Gives failed messages another try, and returns how many were moved.

        A push queue sends its failed messages again. A dead-letter queue or an error queue returns
        its messages to their sources. With `to`, they go to that queue instead. A message that
        cannot be moved stays where it is.
        """
        return run(self._redrive(BLOCKING, to))

    async def aredrive(self, *, to: str | None = None) -> int:
        """Gives failed messages another try, and returns how many were moved.

        A push queue sends its failed messages again. A dead-letter queue or an error queue returns
        its messages to their sources. With `to`, they go to that queue instead. A message that
        cannot be moved stays where it is.
        """
        return await self._redrive(ASYNCIO, to)

    def consume(
        self,
        handler: Callable[[Message], object],
        *,
        concurrency: int = 1,
        reservation: Duration = 60,
        stop: Flag | None = None,
    ) -> None:
        """Calls `handler` for each message, until the loop is stopped.

        What the handler does decides what happens to the message:

        - While it runs, the message stays reserved.
        - If it returns, the SDK acks the message, unless the handler has released or buried it.
        - If it raises `Retry` with a delay, the message returns to the queue after that delay.
        - If it raises `PermanentError`, the message is buried, which sets it aside in the queue.
        - After any other exception, the message returns in 1 to 2 seconds. The delay doubles with
          each failure, up to 10 minutes, until the message reaches the queue's dead-letter limit.

        The threads share their requests: one reserve serves all that are free, and one ack covers
        the handlers that have returned since the previous ack.

        If the cluster is unavailable or the queue does not exist, the loop waits. It reports these
        problems, and the exceptions of handlers, to the logger `bessemer`.

        Before it returns, the loop finishes its open polls, which takes up to 2 seconds, and
        processes the messages that it has already reserved. A second signal interrupts that work.

        Args:
            handler: A function that takes a `Message`.
            concurrency: The number of threads.
            reservation: If the process dies, its messages return to the queue within this time,
                which is at least 1 second.
            stop: The loop stops when this `threading.Event` or `asyncio.Event` is set. Without it,
                a loop in the main thread stops on SIGINT or SIGTERM.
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
        """As `Queue.consume`, with an `async def` handler that runs in `concurrency` asyncio tasks.

        The loop stops when `stop` is set, or when it is cancelled. A second cancellation interrupts
        the handlers that are still running.
        """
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
