"""The event that tells a holder of its loss."""

from collections.abc import Callable
from typing import NoReturn

from .._runtime import native


class LostEvent(native.Event):
    """The type of Lease.lost.

    is_set checks the lease's deadline and process ID itself, instead of relying on the expiry timer. Its
    result is therefore correct immediately after the process was paused or forked.
    """

    def __init__(self, loss: Callable[[], str]) -> None:
        super().__init__()
        self._loss: Callable[[], str] | None = loss

    def forget_lease(self) -> None:
        self._loss = None

    def is_set(self) -> bool:
        loss = self._loss
        return bool(loss and loss()) or super().is_set()

    def __reduce__(self) -> NoReturn:
        raise TypeError(
            "cannot pickle a pawlock lease: pass its token, or pass the handle from lease.detach() "
            "and call client.resume(handle) in the other process"
        )
