"""Find characters that were pasted from a web page, a word processor or a terminal, to explain a parse error."""

from __future__ import annotations

import re
import unicodedata

_CHARACTERS = (
    ("\u00a0\u2000-\u200a\u202f\u205f\u3000", "replace it with a plain space"),
    ("\u00ad\u200b-\u200f\u202a-\u202e\u2060\ufeff", "it is invisible, so type the line again"),
    ("\u2028\u2029", "replace it with a line break"),
    ("\u2018-\u201b\u2032\u00b4", "replace it with '"),
    ("\u201c-\u201f\u2033\u00ab\u00bb", 'replace it with "'),
    ("\u2010-\u2015\u2022\u2212", "replace it with -"),
    ("\u2026\uff01-\uff5e", "replace it with ASCII"),
)
_LINE_STARTS = (
    (r" *```", "a Markdown code fence; delete the line"),
    (r"\$ |\[?[\w.-]{1,64}@[\w.-]{1,64}[: ][^\s#$]{0,256}[#$] |crm\(\S{1,80}#", "a shell prompt; delete the line"),
    (r"&(?:nbsp|lt|#160);", "an HTML entity; copy the text from the displayed page, not from its source"),
)
_COMMENT = r"(?P<comment>(?<![^ \t\n])#.*)"
_TRACE = re.compile(
    "|".join([*(f"^({start})" for start, _ in _LINE_STARTS), *(f"([{span}])" for span, _ in _CHARACTERS), _COMMENT]),
    re.MULTILINE,
)
_ADVICE = tuple(advice for _, advice in (*_LINE_STARTS, *_CHARACTERS))


def pasted_text_hint(text: str) -> str:
    """Return a suffix for an error about *text*.

    The suffix names the first pasted character outside a comment, and is empty if there is no such character.
    """
    for match in _TRACE.finditer(text):
        if match["comment"] or match.lastindex is None:
            continue
        line = text.count("\n", 0, match.start()) + 1
        advice = _ADVICE[match.lastindex - 1]
        if match.lastindex <= len(_LINE_STARTS):
            return f"; line {line} begins with {advice}"
        character = f"U+{ord(match[0]):04X} ({unicodedata.name(match[0]).lower()})"
        return f"; line {line} contains {character}, as text from a web page often does; {advice}"
    return ""
