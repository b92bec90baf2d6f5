"""A converted dump as MySQL Cluster can load it: in an order that NDB takes, and without words for others."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from quorate.lib.admin.ndb_schema.convert import Conversion

_DATABASE = re.compile(r"^(?=USE |--\r?\n-- Current Database: )", re.MULTILINE)
_TABLE = re.compile(r"(?:^--.*\n|^\r?\n)*^DROP TABLE IF EXISTS `", re.MULTILINE)
"""The beginning of what a dump says of a table, with the comment before it."""
_END = re.compile(
    r"^(?:/\*!40103 SET TIME_ZONE=@OLD|--\r?\n-- Final view structure |/\*!50001 DROP VIEW )", re.MULTILINE
)


def loadable(conversion: Conversion) -> str:
    """The whole file; as it was where its order does."""
    parts = []
    for part in _DATABASE.split(portable(conversion.text)):
        database = part.split("`", 2)[1] if part.startswith("USE `") else ""
        parents = {
            table.name: {key.parent for key in table.foreign_keys if key.parent_database == database}
            for table in conversion.schema.tables
            if table.database == database
        }
        parts.append(parents_first(part, parents))
    return "".join(parts)


def parents_first(dump: str, parents: Mapping[str, Collection[str]]) -> str:
    """*dump* with each table after its *parents*, those that its foreign keys name.

    Dumps are in order of the alphabet. NDB makes a stand-in for a parent that is not there yet, with the columns of the
    first key that asks; the next key, with others, is refused (1215).
    """
    begins = [match.start() for match in _TABLE.finditer(dump)]
    if not begins:
        return dump
    # What follows the last table makes the views, and puts the session back as it was: it has to stay last.
    end = _END.search(dump, begins[-1])
    stops = [*begins[1:], end.start() if end else len(dump)]
    left = [dump[begin:stop] for begin, stop in zip(begins, stops, strict=True)]
    text = [dump[: begins[0]]]
    while left:
        names = {_name(part) for part in left}
        # The next one in the dump's order: a file that is in order stays as it is. Of a circle no table is first.
        free = (part for part in left if not names & (set(parents.get(_name(part), ())) - {_name(part)}))
        text.append(next(free, left[0]))
        left.remove(text[-1])
    return "".join(text) + dump[stops[-1] :]


def _name(part: str) -> str:
    """The name of the table that *part* of a dump makes."""
    return part.partition("DROP TABLE IF EXISTS `")[2].partition("`")[0]


def portable(dump: str) -> str:
    """*dump* without the first line with which MariaDB's tools keep others from running theirs."""
    return "".join(line for line in dump.splitlines(keepends=True) if not line.startswith(("/*!999999", "/*M!999999")))
