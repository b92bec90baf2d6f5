"""Ways in which a state file can be damaged. Each maps its content to the new content, or to None if it is gone."""

from __future__ import annotations

from collections.abc import Callable

DAMAGES: dict[str, Callable[[bytes], bytes | None]] = {
    "missing": lambda content: None,
    "empty": lambda content: b"",
    "zeroed": lambda content: bytes(len(content)),
    "first half": lambda content: content[: len(content) // 2],
    "end cut off": lambda content: content[:-24],
    "garbage": lambda content: bytes(byte ^ 0xA5 for byte in content),
}
