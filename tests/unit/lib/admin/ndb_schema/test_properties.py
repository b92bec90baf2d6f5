"""On tables made at random: converting the converted changes nothing, and what is not concerned stays as it was."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.lib.admin.ndb_schema.live import alters
from quorate.lib.admin.ndb_schema.schema import Table
from tests.support.schemas import conversion, converted, refused, schema

LENGTHS = st.sampled_from((1, 20, 255, 600, 900, 4000, 7000))
KINDS = st.one_of(
    st.sampled_from(
        ("int", "BIGINT(20) unsigned", "bit(3)", "text", "TINYTEXT", "json", "char(36)", "datetime(6)", "blob")
    ),
    LENGTHS.map("varchar({})".format),
    LENGTHS.map("VARBINARY ({})".format),
    LENGTHS.map("varchar({}) CHARACTER SET latin1".format),
)
AFTER = st.sampled_from(("", " NOT NULL", " DEFAULT NULL", " COMMENT 'a, (b) -- c; ENGINE=InnoDB'", " /* , ( */"))
BLANK = st.sampled_from((" ", "\n  ", "\t", " -- c, KEY (\n", " /* ; */ ", "\r\n"))
ENGINES = st.sampled_from(
    ("", " ENGINE=InnoDB", " engine = 'myisam' COMMENT=';'", " ENGINE=NDB", " /*!40101 ENGINE=InnoDB */")
)
BETWEEN = st.sampled_from(
    (
        "\n",
        "\n-- CREATE TABLE x (a text, KEY (a(1))) ENGINE=InnoDB;\n",
        "/*!40101 SET a = 'ENGINE=InnoDB' */;\n",
        "SET b = 1;",
    )
)


@st.composite
def keys(draw: st.DrawFn, name: str, kinds: list[str]) -> str:
    used = draw(st.lists(st.sampled_from(range(len(kinds))), min_size=1, max_size=4, unique=True))
    parts = [f"`c{at}`{draw(st.sampled_from(('', ' (5)'))) if 'CHAR' in kinds[at].upper() else ''}" for at in used]
    word = draw(st.sampled_from(("KEY", "index", "KEY", "INDEX", "UNIQUE KEY")))
    return f"{word} {name} ({draw(BLANK)}{', '.join(parts)})"


@st.composite
def tables(draw: st.DrawFn, name: str, parent: str = "") -> str:
    blank = draw(BLANK)
    kinds = draw(st.lists(KINDS, min_size=1, max_size=6))
    elements = [f"`c{number}` {kind}{draw(AFTER)}" for number, kind in enumerate(kinds)]
    elements += [draw(keys(f"k{number}", kinds)) for number in range(draw(st.integers(0, 2)))]
    if parent:
        action = draw(st.sampled_from(("", " ON DELETE CASCADE")))
        elements.append(f"CONSTRAINT f{name} FOREIGN KEY (id) REFERENCES {parent} (id){action}")
    elements = ["id int NOT NULL PRIMARY KEY", *draw(st.permutations(elements))]
    return f"CREATE TABLE {name} ({blank}" + f",{blank}".join(elements) + f"{blank}){draw(ENGINES)};"


@st.composite
def files(draw: st.DrawFn) -> str:
    return "".join((draw(BETWEEN), draw(tables("p")), draw(BETWEEN), draw(tables("c", "p")), draw(BETWEEN)))


@given(files())
@settings(max_examples=80)
def test_converting_again_changes_nothing(sql: str) -> None:
    done = conversion(sql)
    if done.refusals:
        assert done.text == sql
        assert refused(sql) != []
        return
    assert refused(done.text) == []
    assert converted(done.text) == done.text
    assert alters(conversion(done.text)) == "-- Nothing to change.\n"


def elements(table: Table) -> dict[str, str]:
    text = table.create.source.text
    named = [(column.name, column.element) for column in table.columns]
    named += [(key.name, key.element) for key in table.keys if not key.inline]
    named += [(key.name, key.element) for key in table.foreign_keys]
    return {name: text[element.span.start : element.span.end] for name, element in named if element is not None}


def around(sql: str) -> list[str]:
    """What stands between the columns of one table and those of the next, but for the engines."""
    pieces, here = [], 0
    for table in schema(sql).tables:
        pieces.append(sql[here : table.elements[0].start])
        here = table.options_at
        if table.engine_span:
            pieces.append(sql[here : table.engine_span.start])
            here = table.engine_span.end
        else:
            pieces.append("")
    return [*pieces, sql[here:]]


@given(files())
@settings(max_examples=80)
def test_what_is_not_concerned_stays(sql: str) -> None:
    done = conversion(sql)
    if done.refusals:
        return
    after = schema(done.text)
    for before in schema(sql).tables:
        changed = {change.column for change in done.changes if change.table == before.title}
        now = after.table(before.database, before.name)
        assert now is not None
        were, are = elements(before), elements(now)
        assert set(were) - set(are) <= changed
        assert set(are) <= set(were)
        assert {name: text for name, text in were.items() if name not in changed} == {
            name: text for name, text in are.items() if name not in changed
        }
    engines = [bool(table.engine_span) for table in schema(sql).tables]
    if all(engines):
        assert around(done.text) == around(sql)
