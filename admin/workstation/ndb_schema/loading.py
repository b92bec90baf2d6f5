"""Make a converted dump loadable on MySQL Cluster: create parent tables first and remove MariaDB-only lines."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from graphlib import CycleError, TopologicalSorter

from quorate.admin.workstation.ndb_schema.convert import Conversion
from quorate.admin.workstation.ndb_schema.reading import read_schema
from quorate.admin.workstation.ndb_schema.source import read_source

_DATABASE = re.compile(r"^(?=USE |--\r?\n-- Current Database: )", re.MULTILINE)
_TABLE = re.compile(r"(?:^--.*\n|^\r?\n)*^DROP TABLE IF EXISTS `", re.MULTILINE)
"""The start of a table's section in a dump, including the preceding comment."""
_END = re.compile(
    r"^(?:/\*!40103 SET TIME_ZONE=@OLD|--\r?\n-- Final view structure |/\*!50001 DROP VIEW )", re.MULTILINE
)


def loadable(conversion: Conversion) -> str:
    """Return the converted dump, reordering the tables within each database only where necessary."""
    text, parts = portable(conversion.text), []
    for part in _DATABASE.split(text):
        database = part.split("`", 2)[1] if part.startswith("USE `") else ""
        parents = {
            table.name: {key.parent for key in table.foreign_keys if key.element and key.parent_database == database}
            for table in conversion.schema.tables
            if table.database == database
        }
        parts.append(parents_first(part, parents))
    reordered = "".join(parts)
    # A file that only resembles a dump may drop, alter or fill a table in the section of another.
    return reordered if reordered != text and _effect(reordered) == _effect(text) else text


def _effect(text: str) -> tuple[object, ...]:
    """Summarise what loading *text* does, in a form that changes if a statement precedes its table."""
    schema = read_schema(read_source(text, ""))
    return {table.label for table in schema.tables}, len(schema.findings), len(schema.writes)


def parents_first(dump: str, parents: Mapping[str, Collection[str]]) -> str:
    """Reorder *dump* so that each table follows its *parents*, the tables that its foreign keys reference.

    Dumps list tables alphabetically. For a missing parent, NDB creates a mock table with the columns of the first
    foreign key that references it. A second foreign key to other columns then fails with error 1215.
    """
    begins = [match.start() for match in _TABLE.finditer(dump)]
    if not begins:
        return dump
    # The trailer creates the views and restores the session variables, so it must stay last.
    end = _END.search(dump, begins[-1])
    stops = [*begins[1:], end.start() if end else len(dump)]
    sections = [dump[begin:stop] for begin, stop in zip(begins, stops, strict=True)]
    names = [_table_name(section) for section in sections]
    dependencies = {
        child: {index for index, other in enumerate(names) if other != name and other in parents.get(name, ())}
        for child, name in enumerate(names)
    }
    return dump[: begins[0]] + "".join(sections[index] for index in _stable_order(dependencies)) + dump[stops[-1] :]


def _stable_order(dependencies: Mapping[int, set[int]]) -> Iterator[int]:
    """Sort topologically, preferring the lowest index, so that a dump that is already in order stays unchanged.

    Each cycle is broken at its lowest index by removing edges from *dependencies*.
    """
    while True:
        sorter = TopologicalSorter(dependencies)
        try:
            sorter.prepare()
            break
        except CycleError as error:
            cycle = error.args[1]
            dependencies[min(cycle)].difference_update(cycle)
    ready: list[int] = []
    while sorter.is_active():
        first, *ready = sorted([*ready, *sorter.get_ready()])
        sorter.done(first)
        yield first


def _table_name(part: str) -> str:
    return part.partition("DROP TABLE IF EXISTS `")[2].partition("`")[0]


def portable(dump: str) -> str:
    """Remove the sandbox mode line that mariadb-dump writes and that other clients reject."""
    return "".join(line for line in dump.splitlines(keepends=True) if not line.startswith(("/*!999999", "/*M!999999")))
