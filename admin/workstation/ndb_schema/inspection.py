"""Build the schema model from the information_schema of MariaDB 10.11 or later, or of MySQL 8.0 or later."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.connection import Connection, Record, literal, quoted, unescaped
from quorate.admin.workstation.ndb_schema.rules import Finding, Rule
from quorate.admin.workstation.ndb_schema.schema import (
    Check,
    Column,
    Database,
    ForeignKey,
    Generated,
    Key,
    KeyKind,
    KeyPart,
    Schema,
    StoredObject,
    Table,
)
from quorate.admin.workstation.ndb_schema.sizes import KINDS, SIZED_TYPES

_GEOMETRIES = ("POINT", "LINESTRING", "POLYGON", "GEOMETRYCOLLECTION", "GEOMCOLLECTION")
_MARIADB_TYPES = {"UUID": 16, "INET6": 16, "INET4": 4}
"""The column types that only MariaDB has, with their sizes in bytes."""
_MARIADB_TUNING = ("PAGE_CHECKSUM", "TRANSACTIONAL", "PAGE_COMPRESSED", "PAGE_COMPRESSION_LEVEL")
"""MariaDB's options that applications cannot observe, so they can be removed."""
_MARIADB_OPTIONS = (*_MARIADB_TUNING, "ENCRYPTED", "ENCRYPTION_KEY_ID")
_PLAIN_DEFAULT = re.compile(r"[bx]?'.*'|-?[\d.]+(e[-+]?\d+)?|current_timestamp(\(\d?\))?|\(.*\)", re.I | re.S)
"""The values of COLUMN_DEFAULT that MySQL accepts without further parentheses."""


def inspect(connection: Connection, databases: Sequence[str] = ()) -> Schema:
    """Return the schema of *databases*, or of the connection's own, ordered by name. Changes nothing. Raises Failed."""
    mariadb = "MariaDB" in connection.rows("SELECT VERSION()")[0][0]
    inspector = _Inspector(connection, mariadb)
    for database in sorted(databases or [connection.database]):
        inspector.add_database(database)
    return Schema(
        tuple(inspector.tables), tuple(inspector.findings), tuple(inspector.databases), tuple(inspector.objects)
    )


def _queries(database: str, mariadb: bool) -> dict[str, tuple[str, str]]:
    def view(name: str, columns: str, where: str = "table_schema", order: str = "") -> tuple[str, str]:
        source = f"information_schema.{name} WHERE {where} = {literal(database)}"
        return columns, f"{source} ORDER BY {order}" if order else source

    return {
        "database": view("schemata", "default_collation_name", "schema_name"),
        "tables": view(
            "tables", "table_name table_type engine table_collation auto_increment create_options table_comment"
        ),
        "columns": view(
            "columns",
            "table_name column_name data_type column_type character_maximum_length numeric_precision numeric_scale "
            "datetime_precision character_set_name collation_name is_nullable column_default extra column_comment "
            "generation_expression" + ("" if mariadb else " srs_id"),
            order="ordinal_position",
        ),
        # Without ORDER BY, MariaDB lists the keys in the table's order, in which NDB chooses one for a foreign key.
        "keys": view(
            "statistics",
            "table_name index_name non_unique seq_in_index column_name sub_part collation index_type index_comment "
            + ("ignored" if mariadb else "is_visible expression"),
        ),
        "foreign_keys": view(
            "referential_constraints", "table_name constraint_name update_rule delete_rule", "constraint_schema"
        ),
        "references": view(
            "key_column_usage",
            "table_name constraint_name column_name referenced_table_schema referenced_table_name "
            "referenced_column_name",
            order="ordinal_position",
        ),
        "checks": view(
            "check_constraints" if mariadb else "check_constraints NATURAL JOIN information_schema.table_constraints",
            "table_name constraint_name check_clause " + ("level" if mariadb else "enforced"),
            "constraint_schema" if mariadb else "constraint_type = 'CHECK' AND constraint_schema",
        ),
        "partitions": view("partitions", "table_name partition_method partition_expression"),
        "routines": view("routines", "routine_type routine_name", "routine_schema"),
        "triggers": view("triggers", "trigger_name", "trigger_schema", "action_order"),
        "events": view("events", "event_name", "event_schema"),
    }


def _grouped(records: Iterable[Record], column: str) -> dict[str, list[Record]]:
    groups = defaultdict(list)
    for record in records:
        groups[record.get(column, "")].append(record)
    return groups


class _Inspector:
    """Collects the model in MySQL's terms, with a finding for everything that only MariaDB has."""

    def __init__(self, connection: Connection, mariadb: bool) -> None:
        self.connection = connection
        self.mariadb = mariadb
        self.databases: list[Database] = []
        self.tables: list[Table] = []
        self.objects: list[StoredObject] = []
        self.findings: list[Finding] = []
        self.database = ""

    def add_database(self, name: str) -> None:
        self.database = self._model_name(name)
        records = self.connection.records(**_queries(name, self.mariadb))
        if self.database:
            self.databases.append(Database(name, records["database"][0]["default_collation_name"]))
        by_table = {view: _grouped(rows, "table_name") for view, rows in records.items()}
        for row in records["routines"]:
            self.objects.append(StoredObject(row["routine_type"], self.database, row["routine_name"]))
        for table, (row,) in sorted(by_table["tables"].items()):
            if row["table_type"] == "VIEW":
                columns = tuple(column["column_name"] for column in by_table["columns"][table])
                self.objects.append(StoredObject("VIEW", self.database, table, columns))
            elif row["table_type"] == "SEQUENCE":
                self._mariadb_only(row, "sequences")
            elif "engine" not in row or not by_table["columns"][table]:
                self._report(rules.NOT_CHECKED, row, f"the server cannot open this table: {row.get('table_comment')}")
            else:
                self.tables.append(self._table(row, {view: groups[table] for view, groups in by_table.items()}))
        self.objects += [StoredObject("TRIGGER", self.database, row["trigger_name"]) for row in records["triggers"]]
        self.objects += [StoredObject("EVENT", self.database, row["event_name"]) for row in records["events"]]

    def _model_name(self, database: str) -> str:
        return "" if database == self.connection.database else database

    def _report(self, rule: Rule, row: Record, reason: str, fix: str = "") -> None:
        label = ".".join(filter(None, (self.database, row["table_name"])))
        self.findings.append(Finding(rule, label, row.get("index_name", row.get("column_name", "")), reason, fix=fix))

    def _mariadb_only(self, row: Record, what: str, fix: str = "") -> None:
        self._report(rules.MARIADB_SYNTAX, row, f"MySQL does not support {what}", fix)

    def _table(self, row: Record, details: dict[str, list[Record]]) -> Table:
        if row["table_type"] == "SYSTEM VERSIONED":
            self._mariadb_only(row, "WITH SYSTEM VERSIONING")
        if row["engine"].upper() == "MRG_MYISAM":
            self._report(rules.NOT_CHECKED, row, "information_schema does not show the members of a MERGE table")
        partition = next(iter(details["partitions"]), {})
        foreign_keys = sorted(details["foreign_keys"], key=lambda key: key["constraint_name"])
        return Table(
            database=self.database,
            name=row["table_name"],
            engine=row["engine"],
            collation=row["table_collation"],
            columns=tuple(map(self._column, details["columns"])),
            keys=tuple(self._key(rows, row["engine"]) for rows in _grouped(details["keys"], "index_name").values()),
            foreign_keys=tuple(self._foreign_key(key, details["references"]) for key in foreign_keys),
            checks=tuple(map(self._check, details["checks"])),
            comment=row["table_comment"],
            options=tuple(self._options(row)),
            partitions=partition.get("partition_method", "") if "partitioned" in row["create_options"] else "",
            partition_columns=partition.get("partition_expression", ""),
            partition_count=len(details["partitions"]),
        )

    def _options(self, row: Record) -> Iterator[str]:
        if int(row.get("auto_increment", 1)) > 1:
            yield f"AUTO_INCREMENT={row['auto_increment']}"
        for option in row["create_options"].upper().split():
            name = option.partition("=")[0].strip("`")
            if name in _MARIADB_TUNING or option == "ROW_FORMAT=PAGE":
                self._mariadb_only(row, option, "removed")
            elif name in _MARIADB_OPTIONS or option.startswith("`"):
                self._mariadb_only(row, option)
            elif "=" in option:
                yield option

    def _expression(self, row: Record, column: str) -> str:
        text = row.get(column, "")
        if self.mariadb:
            return text
        if not text.isascii():
            self._report(rules.NOT_CHECKED, row, "MySQL does not report non-ASCII characters in expressions reliably")
        return unescaped(text)

    def _column(self, row: Record) -> Column:
        kind, arguments = self._type(row)
        extra = row.get("extra", "").upper().replace(",", " ").split()
        attributes = [f"SRID {row['srs_id']}"] if "srs_id" in row else []
        if "UPDATE" in extra:
            attributes.append(f"ON UPDATE {extra[extra.index('UPDATE') + 1]}")
        if "INVISIBLE" in extra:
            attributes.append("INVISIBLE")
        if row["column_comment"]:
            attributes.append(f"COMMENT {literal(row['column_comment'])}")
        return Column(
            name=row["column_name"],
            kind=kind,
            arguments=arguments,
            sql_type=row["column_type"],
            members=len(re.findall(r"'(?:[^']|'')*'", row["column_type"])),
            charset=row.get("character_set_name", "binary"),
            collation=row.get("collation_name", ""),
            nullable=row["is_nullable"] == "YES",
            default=self._mariadb_default(row) if self.mariadb else self._mysql_default(row),
            auto_increment="AUTO_INCREMENT" in extra,
            generated=next((storage for storage in Generated if storage in extra), None),
            expression=self._expression(row, "generation_expression"),
            attributes=tuple(attributes),
        )

    def _type(self, row: Record) -> tuple[str, tuple[int, ...]]:
        kind = row["data_type"].upper()
        if row["column_type"].endswith("COMPRESSED*/"):
            self._mariadb_only(row, "COMPRESSED columns")
        if kind.removeprefix("MULTI") in _GEOMETRIES:
            return "GEOMETRY", ()
        if kind in _MARIADB_TYPES:
            self._mariadb_only(row, f"the type {kind}")
            return "BINARY", (_MARIADB_TYPES[kind],)
        if kind not in KINDS:
            self._report(rules.NOT_CHECKED, row, f"the size of the type {kind} in NDB is not known")
            return "BINARY", ()
        if kind in SIZED_TYPES:
            return kind, (int(row["character_maximum_length"]),)
        sizes = ("numeric_precision", "numeric_scale") if kind in ("DECIMAL", "BIT") else ("datetime_precision",)
        return kind, tuple(int(row[size]) for size in sizes if size in row)

    def _mariadb_default(self, row: Record) -> str:
        """Return a column's default on MariaDB, whose information_schema reports it as SQL."""
        value = row.get("column_default", "NULL")
        if value == "NULL":
            return ""
        if value.startswith("'") and "?" in value:
            return self._exact_default(row)
        if _PLAIN_DEFAULT.fullmatch(value):
            return value
        fix = "" if value.startswith("nextval(") else f"replaced with ({value})"
        self._mariadb_only(row, f"DEFAULT {value} without enclosing parentheses", fix)
        return f"({value})"

    def _mysql_default(self, row: Record) -> str:
        """Return a column's default on MySQL.

        MySQL reports a constant without quotes, and marks an expression in EXTRA.
        """
        if "column_default" not in row:
            return ""
        value = row["column_default"]
        if "DEFAULT_GENERATED" in row["extra"]:
            return value if value.startswith("CURRENT_TIMESTAMP") else f"({self._expression(row, 'column_default')})"
        if "?" in value or value.startswith("0x"):
            return self._exact_default(row)
        return value if row["data_type"] == "bit" else literal(value)

    def _exact_default(self, row: Record) -> str:
        """Query the column's default value itself.

        information_schema is in utf8mb3, which loses other characters and binary data.
        """
        column = quoted(row["column_name"])
        table = quoted(self.database, row["table_name"])
        ((digits,),) = self.connection.rows(
            f"CREATE TEMPORARY TABLE quorate_default ENGINE=InnoDB SELECT {column} FROM {table} LIMIT 0;"
            f"INSERT INTO quorate_default VALUES (); SELECT HEX({column}) FROM quorate_default"
        )
        return f"_{row.get('character_set_name', 'binary')} X'{digits}'"

    def _key(self, rows: list[Record], engine: str) -> Key:
        first = rows[0]
        if first["index_name"] == "PRIMARY":
            kind = KeyKind.PRIMARY
        elif first["index_type"] in ("FULLTEXT", "SPATIAL"):
            kind = KeyKind[first["index_type"]]
        else:
            kind = KeyKind.UNIQUE if first["non_unique"] == "0" else KeyKind.INDEX
        if ignored := first.get("ignored") == "YES":
            self._mariadb_only(first, "IGNORED", "replaced with INVISIBLE")
        parts = tuple(
            KeyPart(
                column=row.get("column_name", ""),
                prefix=int(row["sub_part"]) if "sub_part" in row and kind is not KeyKind.SPATIAL else None,
                descending=row.get("collation") == "D",
                expression=self._expression(row, "expression"),
            )
            for row in sorted(rows, key=lambda row: int(row["seq_in_index"]))
        )
        invisible = ignored or first.get("is_visible") == "NO"
        # MariaDB 11.8 also shows a USING HASH that the engine ignores. NDB would refuse it on a key that is not unique.
        can_be_hashed = kind is not KeyKind.INDEX or engine.upper() == "MEMORY"
        return Key(
            kind=kind,
            name=first["index_name"],
            parts=parts,
            hashed=can_be_hashed and first["index_type"] == "HASH",
            invisible=invisible,
            comment=first["index_comment"],
        )

    def _foreign_key(self, row: Record, references: list[Record]) -> ForeignKey:
        name = row["constraint_name"]
        parts = [part for part in references if part["constraint_name"] == name and "referenced_table_name" in part]
        implicit = "RESTRICT" if self.mariadb else "NO ACTION"
        return ForeignKey(
            name=name,
            columns=tuple(part["column_name"] for part in parts),
            parent_database=self._model_name(parts[0]["referenced_table_schema"]),
            parent=parts[0]["referenced_table_name"],
            parent_columns=tuple(part["referenced_column_name"] for part in parts),
            on_delete="" if row["delete_rule"] == implicit else row["delete_rule"],
            on_update="" if row["update_rule"] == implicit else row["update_rule"],
        )

    def _check(self, row: Record) -> Check:
        name = row["constraint_name"]
        expression = self._expression(row, "check_clause")
        if row.get("level") == "Column":
            return Check("", expression, enforced=True, column=name)
        return Check(name, expression, row.get("enforced") != "NO")
