"""Rejects a lock name that looks like another one."""

import unicodedata


def check(key: str) -> None:
    """Raise ValueError if key starts or ends with a space or an invisible character."""
    if key and (_is_invisible(key[0]) or _is_invisible(key[-1])):
        raise ValueError(
            f"key {key!a} starts or ends with a space or an invisible character, so it names another lock "
            "than it appears to: remove that character, in all clients at once"
        )


def _is_invisible(character: str) -> bool:
    return character.isspace() or unicodedata.category(character) == "Cf"
