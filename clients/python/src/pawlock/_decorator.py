"""A lock as a decorator."""

from __future__ import annotations

import functools
import inspect
import re
import string
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._lock import Lock


def decorate(function: Callable[..., Any], pattern: str, lock: Callable[[str], Lock]) -> Callable[..., Any]:
    """Return function under the lock whose key is pattern, filled with the arguments of each call."""
    if not callable(function) or inspect.isclass(function):
        raise TypeError(f"lock {pattern!r} decorates a function, and {function!r} is none")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise _runs_later(pattern, function)
    key = _key_maker(function, pattern)

    @functools.wraps(function)
    def plain(*args: Any, **kwargs: Any) -> Any:
        with lock(key(args, kwargs)) as lease:
            result = function(*args, **kwargs)
            if inspect.iscoroutine(result):  # Another decorator hides an async function.
                result.close()
                lease.allow_retry()
                raise _runs_later(pattern, function)
            return result

    @functools.wraps(function)
    async def in_task(*args: Any, **kwargs: Any) -> Any:
        async with lock(key(args, kwargs)):
            return await function(*args, **kwargs)

    return in_task if inspect.iscoroutinefunction(function) else plain


def _runs_later(pattern: str, function: object) -> TypeError:
    name = getattr(function, "__qualname__", function)
    return TypeError(f"{name} would run after lock {pattern!r} is released: put a with statement inside it")


def _key_maker(
    function: Callable[..., Any], pattern: str
) -> Callable[[tuple[Any, ...], dict[str, Any]], str]:
    signature = inspect.signature(function)
    advice = "name a parameter of the function in braces, or write {{ and }} for the braces themselves"
    try:
        fields = [field for _, field, _, _ in string.Formatter().parse(pattern) if field is not None]
    except ValueError as error:
        raise ValueError(f"key {pattern!r}: {error}: {advice}") from None
    for field in fields:
        if re.split(r"[.\[]", field)[0] not in signature.parameters:
            raise ValueError(f"key {pattern!r} has {{{field}}}: {advice}")

    def key(args: tuple[Any, ...], kwargs: dict[str, Any]) -> str:
        if not fields:
            return pattern.format()
        bound = signature.bind(*args, **kwargs)
        bound.apply_defaults()
        return _KeyFormatter().vformat(pattern, (), bound.arguments)

    return key


class _KeyFormatter(string.Formatter):
    """Refuses values whose text differs between processes: each process would get a lock of its own."""

    def convert_field(self, value: Any, conversion: str | None) -> Any:
        addressed = not isinstance(value, str) and re.search(" at 0x[0-9a-fA-F]+>", format(value))
        if addressed or isinstance(value, set | frozenset):
            raise TypeError(
                f"a {type(value).__name__} reads differently in each process, so it can't be in a key: "
                "name an attribute, as in {order.id}"
            )
        return super().convert_field(value, conversion)
