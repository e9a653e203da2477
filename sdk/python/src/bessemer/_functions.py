"""The `task` decorator."""

from __future__ import annotations

import functools
import inspect
import sys
import typing
from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import (
    TYPE_CHECKING,
    Any,
    Generic,
    Literal,
    Protocol,
    SupportsIndex,
    TypeVar,
    cast,
    overload,
)

from . import _operations as operations
from . import _schemas as schemas
from ._callables import described
from ._client import Client
from ._codec import Arguments, check_flat, pack
from ._errors import TaskFailed
from ._limits import KeyControls
from ._options import CallOptions, api_fields, code_settings
from ._request import IMPORTED, Request
from ._settings import Settings
from ._tasks import Call, TaskHandle
from ._values import encode, find_problem
from ._worker import Handler, is_lambda_context

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec, Unpack

    from ._batch_types import BatchDecorator, BatchFunction, BatchSettings

    P = ParamSpec("P")

    class HookDecorator(Protocol[P]):
        def __call__(
            self, hook: Callable[Concatenate[TaskFailed, P], H], /
        ) -> Callable[Concatenate[TaskFailed, P], H]: ...

else:
    P = getattr(typing, "ParamSpec", TypeVar)("P")  # Python 3.9 has none.

# What a direct call returns, and the task's result. They differ for `async def`.
R = TypeVar("R")
V = TypeVar("V")
# An item of a function that has `batch`.
T = TypeVar("T")
# What a hook returns.
H = TypeVar("H")

PAYLOAD_BYTES_MAX = 1 << 20
# Pools that calls may choose although no function names them. A worker serves them too.
EXTRA_POOLS: set[str] = set()
CELERY_METHODS = {"delay": "submit(...)", "apply_async": "options(...).submit(...)"}
# Of two functions with one name, it has the one that was last defined or used.
DEFINED: dict[str, Function[..., Any, Any]] = {}
# The name of the function that has each alias.
ALIASES: dict[str, str] = {}


def defined(name: str) -> Function[..., Any, Any] | None:
    """The function of this process that has the name, or else has it as an alias."""
    function = DEFINED.get(name) or DEFINED.get(ALIASES.get(name, ""))
    return function if function and name in function._names() else None


def handler_class(fields: dict[str, Any]) -> type[Handler]:
    if "batch" not in fields:
        return Handler
    from ._batch_handler import BatchHandler

    return BatchHandler


class Function(KeyControls, Generic[P, R, V]):
    """A function that can run as a task. `task` and `function` return it.

    Calling it directly runs it in the current process, without a cluster.
    """

    __wrapped__: Callable[P, R]

    def __init__(self, function: Callable[P, R], settings: Settings) -> None:
        if not callable(function):
            raise TypeError('@bessemer.task takes only keyword arguments, such as name="notify".')
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("A task cannot be a generator. Return a list.")
        named = described(function)
        if not (settings.get("name") or hasattr(named, "__name__")):
            raise TypeError(f'{function!r} has no name. Give the task one, as in name="notify".')
        functools.update_wrapper(self, named)
        # The attributes of a callable object must not hide the methods of this class.
        for name in vars(self).keys() & {*vars(Function), *vars(KeyControls)}:
            if not name.startswith("__"):
                del vars(self)[name]
        self.__wrapped__ = function
        self.name = settings.get("name") or named.__name__
        """The name under which the cluster knows the function."""
        self._given, self._settings = settings, code_settings(settings)
        self._handler = handler_class(self._settings)(self.name, function, settings)
        self._options: dict[str, Any] = {}
        # By setting: where a process finds the hook, as `module.attribute`, and the hook.
        self._hooks: dict[str, tuple[str, Function[..., Any, Any]]] = {}
        self._define()

    def __repr__(self) -> str:
        return f"<bessemer.Function {self.name}>"

    def __reduce_ex__(self, protocol: SupportsIndex) -> str | tuple[Any, ...]:
        """Pickles by name, because the decorator has taken the name of the plain function."""
        name: str = vars(self).get("__qualname__", "")
        found: Any = sys.modules.get(self.__module__)
        for part in name.split("."):
            found = getattr(found, part, None)
        if found is self:
            return name
        if isinstance(found, Function) and found._handler is self._handler:
            return Function.options, (found,), {"_options": self._options}
        return super().__reduce_ex__(protocol)

    if not TYPE_CHECKING:  # A type checker would accept every attribute.

        def __getattr__(self, name: str) -> Any:
            if method := CELERY_METHODS.get(name):
                raise AttributeError(f"A task has no method {name}. Use {self.name}.{method}.")
            return object.__getattribute__(self, name)

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        if len(args) == 2 and is_lambda_context(args[1]):
            return cast("R", self._handler.handle(*args))
        return self.__wrapped__(*args, **kwargs)

    def options(self, **options: Unpack[CallOptions]) -> Function[P, R, V]:
        """Returns a copy of the function. The tasks that you submit through it have these options.

        In a batch or a group, give `immediate` to all calls or to none.
        """
        fields, kept = api_fields(options, CallOptions), self._options
        if options.get("cost") is not None:
            kept = {name: one for name, one in kept.items() if name not in ("cost", "limit_costs")}
        other = object.__new__(type(self))
        vars(other).update(vars(self), _options=kept | fields)
        return other

    @overload
    def on_failure(
        self, hook: Callable[Concatenate[TaskFailed, P], H], /, **settings: Unpack[Settings]
    ) -> Callable[Concatenate[TaskFailed, P], H]: ...
    @overload
    def on_failure(self, /, **settings: Unpack[Settings]) -> HookDecorator[P]: ...
    def on_failure(self, hook: Any = None, /, **settings: Unpack[Settings]) -> Any:
        """Registers a function that runs once for each job that fails for good or times out.

        Use it as a decorator, with or without settings such as `retries`. It returns the plain
        function. The hook runs as a task of the function `NAME.on_failure`, with the job's key and
        label. It gets the `TaskFailed` that `TaskHandle.result` raises, and then the job's
        arguments, or one item of a function that has `batch`.

        It inherits the settings `codec`, `pool`, `allow`, `secrets`, `memory_mib`, `cpus`,
        `disk_mib`, `shm_mib`, `volumes`, `keep_successes` and `keep_failures`. Put it in the
        function's module, or in another one that the worker imports.

        Raises:
            TypeError: The hook cannot take these arguments, or the function already has this hook.
        """
        return self._add_hook("on_failure", hook, settings)

    @overload
    def on_cancel(
        self, hook: Callable[Concatenate[TaskFailed, P], H], /, **settings: Unpack[Settings]
    ) -> Callable[Concatenate[TaskFailed, P], H]: ...
    @overload
    def on_cancel(self, /, **settings: Unpack[Settings]) -> HookDecorator[P]: ...
    def on_cancel(self, hook: Any = None, /, **settings: Unpack[Settings]) -> Any:
        """As `Function.on_failure`, for each job that is cancelled, is superseded or expires.

        `TaskFailed.superseded` says whether a newer job has taken its place. The hook does not run
        for a job that `delete_tasks` cancels.
        """
        return self._add_hook("on_cancel", hook, settings)

    def call(self, /, *args: P.args, **kwargs: P.kwargs) -> Call[V]:
        """Checks and copies the arguments, and returns a `Call`. It sends nothing.

        Put the call in a group, a batch or a schedule, or run it later.

        Raises:
            TypeError: An argument does not fit the dataclass or Pydantic model of its annotation.
                Or it contains a type that the codec lacks, a NaN, or a dictionary key that is not a
                string. The error names the value.
            ValueError: The arguments have more than 1 MiB of JSON.
        """
        return self._encode(args, kwargs)

    def submit(self, /, *args: P.args, **kwargs: P.kwargs) -> TaskHandle[V]:
        """Creates a task, and returns its handle when the cluster has committed the task.

        It checks the arguments as `Function.call` does. Inside a Django transaction, the task is
        created only if that transaction commits.
        """
        return self.call(*args, **kwargs).submit()

    async def asubmit(self, /, *args: P.args, **kwargs: P.kwargs) -> TaskHandle[V]:
        """Creates a task, and returns its handle when the cluster has committed the task.

        It checks the arguments as `Function.call` does. Inside a Django transaction, the task is
        created only if that transaction commits.
        """
        return await self.call(*args, **kwargs).asubmit()

    def invoke(self, /, *args: P.args, **kwargs: P.kwargs) -> V:
        """Creates a task, and waits for its result.

        This takes one request, where a submit followed by `TaskHandle.result` takes two. To bound
        the wait, use `Call.invoke`.

        Raises:
            TaskFailed: The job's last task failed, timed out or was cancelled.
        """
        return self.call(*args, **kwargs).invoke()

    async def ainvoke(self, /, *args: P.args, **kwargs: P.kwargs) -> V:
        """Creates a task, and waits for its result.

        This takes one request, where a submit followed by `TaskHandle.result` takes two. To bound
        the wait, use `Call.invoke`.

        Raises:
            TaskFailed: The job's last task failed, timed out or was cancelled.
        """
        return await self.call(*args, **kwargs).ainvoke()

    def _add_hook(self, kind: str, hook: Any, settings: Settings) -> Any:
        from ._job_hooks import register

        if self.__wrapped__ is deployed_elsewhere:
            raise TypeError(f"A hook of {self.name} must be in the program that defines it.")
        if hook is None:
            code_settings(settings)  # Fails on the decorator's line.
            return lambda hook: self._add_hook(kind, hook, settings)
        register(self, kind, hook, settings)
        return hook

    def _names(self) -> list[str]:
        return [self.name, *self._settings.get("aliases", ())]

    def _callback(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Call[V]:
        if self._options.keys() & {"member", "idempotency_key"}:
            raise ValueError(
                "A group's callback cannot have member or idempotency_key, because it is created "
                "once with its group. Name the group, or give the key to its submit."
            )
        if "batch" in self._settings:
            raise TypeError(
                f"{self.name}() has batch, so it cannot be a group's callback. "
                "Use a callback that submits it."
            )
        return self._encode(args, kwargs, [[]] if self._handler.takes_event else [])

    def _key_request(self, body: Any) -> tuple[Client | None, Request[schemas.KeySettingsOutput]]:
        return self._options.get("client"), operations.set_code_key(self.name, body)

    def _define(self) -> None:
        if self.__wrapped__ is not deployed_elsewhere:
            DEFINED[self.name] = self
            IMPORTED.add(self.name)
            for alias in self._settings.get("aliases", ()):
                ALIASES[alias] = self.name

    def _dump(self, args: Sequence[Any], kwargs: Mapping[str, Any], first: int) -> Arguments:
        """Replaces the dataclasses and Pydantic models with their fields."""
        handler = self._handler
        if self.__wrapped__ is deployed_elsewhere and find_problem([args, kwargs], 0):
            from ._models import dump_models

            subject = f"{self.name}(): an argument"
            args, kwargs = dump_models([args, kwargs], handler.is_typed, subject)
        elif handler.annotations:
            handler.check_shape(first + len(args), *kwargs)
            args, kwargs = handler.annotations.dump(args, kwargs, first)
        return args, kwargs

    def _encode(
        self, args: tuple[Any, ...], kwargs: dict[str, Any], supplied: Sequence[Any] = ()
    ) -> Call[V]:
        """`supplied` stands for the first arguments, which the task gets from elsewhere."""
        self._define()
        is_typed = self._handler.is_typed
        packed = pack([*self._dump(args, kwargs, len(supplied))], is_typed)
        args, kwargs = packed["value"]
        for name, value in self._handler.bind([*supplied, *args], kwargs).arguments.items():
            check_flat(value, f"{self.name}()", f"argument {name}", is_typed)
        plain = {"args": args, "kwargs": kwargs} if kwargs else {"args": args}
        # An SDK without the codec refuses `args` that are not a list, instead of misreading them.
        payload = encode({"args": packed} if packed["types"] else plain)
        if (size := len(payload if payload.isascii() else payload.encode())) > PAYLOAD_BYTES_MAX:
            raise ValueError(
                f"{self.name}(): the arguments have {size:,} bytes of JSON, and the limit is "
                f"{PAYLOAD_BYTES_MAX:,}. Store large data elsewhere, and pass its key."
            )
        flags = {"is_typed": is_typed, "is_checked": self.__wrapped__ is not deployed_elsewhere}
        return Call(self.name, payload, {**self._options, **flags})


class Decorator(Protocol):
    @overload
    def __call__(
        self, function: Callable[P, Coroutine[Any, Any, V]], /
    ) -> Function[P, Coroutine[Any, Any, V], V]: ...
    @overload
    def __call__(self, function: Callable[P, V], /) -> Function[P, V, V]: ...


@overload
def task(**settings: Unpack[BatchSettings]) -> BatchDecorator: ...
@overload
def task(
    function: Callable[[list[T]], Any], /, **settings: Unpack[BatchSettings]
) -> BatchFunction[T, Any, Any]: ...
@overload
def task(
    function: Callable[P, Coroutine[Any, Any, V]], /, **settings: Unpack[Settings]
) -> Function[P, Coroutine[Any, Any, V], V]: ...
@overload
def task(function: Callable[P, V], /, **settings: Unpack[Settings]) -> Function[P, V, V]: ...
@overload
def task(**settings: Unpack[Settings]) -> Decorator: ...
def task(function: Any = None, /, **settings: Unpack[Settings]) -> Any:
    """Lets a function run as a task. Use it as a decorator, with or without settings.

    The function may be an `async def`, or any other callable except a generator. It must be at the
    top level of a module, unless it is passed to `serve`. If it has other decorators, put this one
    above them. A worker or `bessemer deploy` applies the settings.

    If the annotation of a parameter or of the result has a dataclass or a Pydantic model in it, the
    value is checked against it, travels as plain JSON, and arrives as an instance of that class.

    With `batch`, the function takes a list of items, and each submit passes one item. It returns a
    list with one entry for each item, or `None` if all have succeeded. An entry that is an
    exception fails only its item, as if the function had raised it. Such a function cannot use
    steps, durable waits or `Attempt.emit`.
    """
    if function is None:
        code_settings(settings)  # Fails on the decorator's line.
        return lambda function: Function(function, settings)
    return Function(function, settings)


def deployed_elsewhere(*args: Any, **kwargs: Any) -> Any:
    raise TypeError("A function from bessemer.function() cannot run here. Use submit or invoke.")


def function(name: str, *, codec: Literal["json", "typed"] = "json") -> Function[..., Any, Any]:
    """Returns a registered function, so that you can submit it without importing its code.

    Args:
        name: The name under which the cluster knows the function.
        codec: Give `"typed"` to call a function that has this codec.
    """
    return Function(deployed_elsewhere, {"name": name, "codec": codec})
