"""Build columns, keys and constraints from sqlglot's syntax trees for CREATE TABLE and ALTER TABLE."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from sqlglot import Token, TokenType, exp

from quorate.lib.admin.ndb_schema.schema import Check, Column, Element, ForeignKey, Generated, Key, KeyKind, KeyPart
from quorate.lib.admin.ndb_schema.sizes import BYTES_PER_CHARACTER, KINDS, STRING_TYPES
from quorate.lib.admin.ndb_schema.source import Span, Statement, keyword, matching_paren, span, split
from quorate.lib.compat import zip_strict

_TYPE_ALIASES = {
    **{f"U{kind}": kind for kind in ("TINYINT", "SMALLINT", "MEDIUMINT", "INT", "BIGINT", "DECIMAL", "DOUBLE")},
    "TIMESTAMPTZ": "TIMESTAMP",
    "TIMESTAMPNTZ": "TIMESTAMP",
    "NCHAR": "CHAR",
    "NVARCHAR": "VARCHAR",
}
_NATIONAL = ("NCHAR", "NVARCHAR")
_ACTION_FIELDS = {"ON DELETE": "on_delete", "ON UPDATE": "on_update"}


@dataclass(frozen=True)
class Definitions:
    """What one table element defines. A column definition can also define inline keys."""

    columns: tuple[Column, ...] = ()
    keys: tuple[Key, ...] = ()
    foreign_keys: tuple[ForeignKey, ...] = ()
    checks: tuple[Check, ...] = ()


@dataclass(frozen=True)
class ElementReader:
    """Reads the elements of one statement. *charset* and *database* are the defaults of its table."""

    statement: Statement
    database: str
    charset: str

    def read(self, tree: exp.Expression, tokens: Sequence[Token], index: int | None, name: str = "") -> Definitions:
        """Read one element. *index* is its position in CREATE TABLE, or None in ALTER TABLE.

        Raises Problem for unsupported syntax, types and character sets.
        """
        element = None if index is None else Element(index, span(tokens))
        if isinstance(tree, exp.ColumnDef):
            return self._column(tree, tokens, element)
        if isinstance(tree, exp.Constraint):
            inner = tree.expressions
            if len(inner) != 1:
                self.statement.fail(f"unsupported definition of constraint {tree.name!r}", tokens[0])
            return self.read(inner[0], tokens, index, tree.name)
        if isinstance(tree, exp.CheckColumnConstraint):
            return Definitions(checks=self._check(tokens, name))
        if isinstance(tree, exp.ForeignKey):
            columns = tuple(column.name for column in tree.expressions)
            reference = tree.args["reference"]
            label = name or (tree.this.name if tree.this else "")
            return Definitions(foreign_keys=(self._foreign_key(label, columns, reference, tokens, element),))
        return Definitions(keys=(self._key(tree, tokens, element, name),))

    def _check(self, tokens: Sequence[Token], name: str) -> tuple[Check, ...]:
        position = next((position for position, token in enumerate(tokens) if keyword(token) == "CHECK"), 0)
        if not (name and position):
            return ()
        name_span = Span(tokens[0].start, tokens[position].start)
        return (Check(name, self.statement.source.line(tokens[0].start), name_span),)

    def _column(self, tree: exp.ColumnDef, tokens: Sequence[Token], element: Element | None) -> Definitions:
        kind = tree.args.get("kind")
        if not isinstance(kind, exp.DataType):
            self.statement.fail(f"column {tree.name!r} has no type", tokens[0])
        parsed_type = kind.this.name if isinstance(kind.this, exp.DType) else str(kind.this)
        type_name = _TYPE_ALIASES.get(parsed_type, parsed_type)
        if type_name not in KINDS:
            self.statement.fail(f"column {tree.name!r} has the unsupported type {parsed_type}", tokens[0])
        constraints = [constraint.args["kind"] for constraint in tree.args.get("constraints") or ()]
        by_type = {type(constraint): constraint for constraint in constraints}
        null = by_type.get(exp.NotNullColumnConstraint)
        default = by_type.get(exp.DefaultColumnConstraint)
        computed = by_type.get(exp.ComputedColumnConstraint)
        generated = None
        if computed is not None:
            generated = Generated.STORED if computed.args.get("persisted") else Generated.VIRTUAL
        primary = exp.PrimaryKeyColumnConstraint in by_type
        parameters = [] if type_name in ("ENUM", "SET") else kind.expressions
        line = self.statement.source.line(tokens[0].start)
        column = Column(
            name=tree.name,
            kind=type_name,
            arguments=tuple(self._number(parameter, tokens[0]) for parameter in parameters),
            members=len(kind.expressions),
            charset=self._charset(
                by_type, type_name, "utf8mb3" if parsed_type in _NATIONAL else self.charset, tokens[0]
            ),
            nullable=not primary and (null is None or bool(null.args.get("allow_null"))),
            default=default is not None and not isinstance(default.this, exp.Null),
            auto_increment=exp.AutoIncrementColumnConstraint in by_type,
            generated=generated,
            line=line,
            element=element,
            type_span=_type_span(tokens),
            stored_span=_stored_span(tokens) if generated is Generated.VIRTUAL else None,
        )
        part = (KeyPart(tree.name),)
        keys = []
        if primary:
            keys.append(Key(KeyKind.PRIMARY, "PRIMARY", part, line, element, inline=True))
        if exp.UniqueColumnConstraint in by_type:
            keys.append(Key(KeyKind.UNIQUE, tree.name, part, line, element, inline=True))
        foreign_keys = []
        if exp.Reference in by_type:
            foreign_keys.append(
                self._foreign_key("", (tree.name,), by_type[exp.Reference], tokens, element, inline=True),
            )
        return Definitions((column,), tuple(keys), tuple(foreign_keys))

    def _charset(
        self, by_type: dict[type[exp.Expression], exp.Expression], kind: str, default: str, token: Token
    ) -> str:
        if kind not in STRING_TYPES:
            return "binary"
        explicit = by_type.get(exp.CharacterSetColumnConstraint)
        collated = by_type.get(exp.CollateColumnConstraint)
        charset = default
        if explicit is not None:
            charset = explicit.this.name.lower()
        elif collated is not None:
            charset = charset_of_collation(collated.this.name)
        if charset not in BYTES_PER_CHARACTER:
            self.statement.fail(f"unknown character set {charset!r}", token)
        return charset

    def _number(self, parameter: exp.Expression, token: Token) -> int:
        text = parameter.this.name if isinstance(parameter, exp.DataTypeParam) else parameter.name
        if not text.isdigit():
            self.statement.fail(f"invalid type length {text!r}", token)
        return int(text)

    def _key(self, tree: exp.Expression, tokens: Sequence[Token], element: Element | None, name: str) -> Key:
        part_trees: Sequence[exp.Expression]
        if isinstance(tree, exp.PrimaryKey):
            kind, label, part_trees = KeyKind.PRIMARY, "PRIMARY", tree.expressions
        elif isinstance(tree, exp.UniqueColumnConstraint) and isinstance(tree.this, exp.Schema):
            definition = tree.this
            kind, label = KeyKind.UNIQUE, definition.this.name if isinstance(definition.this, exp.Identifier) else name
            part_trees = definition.expressions
        elif isinstance(tree, exp.IndexColumnConstraint):
            kind = KeyKind(f"{tree.args['kind'].upper()} index") if tree.args.get("kind") else KeyKind.INDEX
            label, part_trees = tree.name, tree.expressions
        else:
            self.statement.fail(f"unsupported table element ({tree.key})", tokens[0])
        return self.key(kind, label, part_trees, tokens, element)

    def key(
        self,
        kind: KeyKind,
        name: str,
        part_trees: Sequence[exp.Expression],
        tokens: Sequence[Token],
        element: Element | None,
    ) -> Key:
        """Build a key from the syntax trees of its parts, taking their source spans from *tokens*."""
        opening = next(
            (position for position, token in enumerate(tokens) if token.token_type == TokenType.L_PAREN), None
        )
        end = None if opening is None else matching_paren(tokens, opening)
        token_groups = split(tokens[opening + 1 : end]) if opening is not None and end is not None else []
        if len(token_groups) != len(part_trees) or not all(token_groups):
            self.statement.fail(f"cannot parse the column list of {kind} {name!r}", tokens[0])
        parts = tuple(_part(tree, group) for tree, group in zip_strict(part_trees, token_groups))
        line = self.statement.source.line(tokens[0].start)
        return Key(kind, name or (parts[0].column if parts else ""), parts, line, element)

    def _foreign_key(
        self,
        name: str,
        columns: tuple[str, ...],
        reference: exp.Expression,
        tokens: Sequence[Token],
        element: Element | None,
        inline: bool = False,
    ) -> ForeignKey:
        target = reference.this
        table = target.this if isinstance(target, exp.Schema) else target
        parents = tuple(column.name for column in target.expressions) if isinstance(target, exp.Schema) else ()
        actions = {"on_delete": "", "on_update": ""}
        for option in reference.args.get("options") or ():
            for prefix, field in _ACTION_FIELDS.items():
                if str(option).upper().startswith(prefix):
                    actions[field] = str(option).upper().removeprefix(prefix).strip()
        return ForeignKey(
            name=name,
            columns=columns,
            parent_database=table.text("db") or self.database,
            parent=table.name,
            parent_columns=parents,
            line=self.statement.source.line(tokens[0].start),
            element=element,
            inline=inline,
            **actions,
        )


def charset_of_collation(collation: str) -> str:
    """Return a collation's character set, for example ``utf8mb3`` for ``utf8mb3_general_ci``."""
    return collation.lower().partition("_")[0]


def _part(tree: exp.Expression, tokens: Sequence[Token]) -> KeyPart:
    inner = tree.this if isinstance(tree, exp.Ordered) else tree
    *_, before, last = (tokens[0], *tokens)
    descending = Span(before.end + 1, last.end + 1) if keyword(last) == "DESC" else None
    if isinstance(inner, exp.ColumnPrefix):
        return KeyPart(inner.this.name, int(inner.expression.name), span(tokens), descending)
    if isinstance(inner, (exp.Column, exp.Identifier)):
        return KeyPart(inner.name, None, span(tokens), descending)
    # In CREATE INDEX, sqlglot parses the prefix `a`(10) as a function call. A real call has extra parentheses.
    if isinstance(inner, exp.Anonymous) and len(inner.expressions) == 1 and inner.expressions[0].name.isdigit():
        return KeyPart(inner.name, int(inner.expressions[0].name), span(tokens), descending)
    return KeyPart("", None, span(tokens), descending)


def _type_span(tokens: Sequence[Token]) -> Span | None:
    if len(tokens) < 2:
        return None
    if len(tokens) > 2 and tokens[2].token_type == TokenType.L_PAREN:
        end = matching_paren(tokens, 2)
        return None if end is None else span(tokens[1 : end + 1])
    return span(tokens[1:2])


def _stored_span(tokens: Sequence[Token]) -> Span | None:
    position = next((index for index, token in enumerate(tokens) if keyword(token) == "AS"), None)
    end = None if position is None or position + 1 >= len(tokens) else matching_paren(tokens, position + 1)
    if end is None:
        return None
    if end + 1 < len(tokens) and keyword(tokens[end + 1]) == "VIRTUAL":
        return span(tokens[end + 1 : end + 2])
    return Span(tokens[end].end + 1, tokens[end].end + 1)
