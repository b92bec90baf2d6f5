"""The elements of a CREATE or ALTER TABLE, from sqlglot's trees and their tokens: columns, keys, foreign keys."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from sqlglot import Token, TokenType, exp

from quorate.lib.admin.ndb_schema.schema import Check, Column, Element, ForeignKey, Generated, Key, KeyKind, KeyPart
from quorate.lib.admin.ndb_schema.sizes import CHARACTER, KINDS, STRINGS
from quorate.lib.admin.ndb_schema.source import Span, Statement, closing, span, split, word

_KINDS = {
    **{f"U{kind}": kind for kind in ("TINYINT", "SMALLINT", "MEDIUMINT", "INT", "BIGINT", "DECIMAL", "DOUBLE")},
    "TIMESTAMPTZ": "TIMESTAMP",
    "TIMESTAMPNTZ": "TIMESTAMP",
    "NCHAR": "CHAR",
    "NVARCHAR": "VARCHAR",
}
_NATIONAL = ("NCHAR", "NVARCHAR")
_WORDS = {"ON DELETE": "on_delete", "ON UPDATE": "on_update"}


@dataclass(frozen=True)
class Found:
    """What one element is: a column with the keys written at it, a key, a foreign key, or a CHECK if it has a name."""

    columns: tuple[Column, ...] = ()
    keys: tuple[Key, ...] = ()
    foreign_keys: tuple[ForeignKey, ...] = ()
    checks: tuple[Check, ...] = ()


@dataclass(frozen=True)
class Reader:
    """Reads the elements of one statement. *charset* and *database* are the defaults of its table."""

    statement: Statement
    database: str
    charset: str

    def read(self, tree: exp.Expression, tokens: Sequence[Token], index: int | None, name: str = "") -> Found:
        """What an element is. *index*: its number in a CREATE TABLE; None for a part of an ALTER TABLE.

        Raises :class:`~quorate.lib.errors.Problem` for what is not known here.
        """
        element = None if index is None else Element(index, span(tokens))
        if isinstance(tree, exp.ColumnDef):
            return self._column(tree, tokens, element)
        if isinstance(tree, exp.Constraint):
            inner = tree.expressions
            if len(inner) != 1:
                self.statement.refuse(f"constraint {tree.name!r} is not understood", tokens[0])
            return self.read(inner[0], tokens, index, tree.name)
        if isinstance(tree, exp.CheckColumnConstraint):
            return Found(checks=self._check(tokens, name))
        if isinstance(tree, exp.ForeignKey):
            columns = tuple(column.name for column in tree.expressions)
            reference = tree.args["reference"]
            title = name or (tree.this.name if tree.this else "")
            return Found(foreign_keys=(self._foreign_key(title, columns, reference, tokens, element),))
        return Found(keys=(self._key(tree, tokens, element, name),))

    def _check(self, tokens: Sequence[Token], name: str) -> tuple[Check, ...]:
        at = next((at for at, token in enumerate(tokens) if word(token) == "CHECK"), 0)
        if not (name and at):
            return ()
        place = Span(tokens[0].start, tokens[at].start)
        return (Check(name, self.statement.source.line(tokens[0].start), place),)

    def _column(self, tree: exp.ColumnDef, tokens: Sequence[Token], element: Element | None) -> Found:
        kind = tree.args.get("kind")
        if not isinstance(kind, exp.DataType):
            self.statement.refuse(f"column {tree.name!r} has no type", tokens[0])
        title = kind.this.name if isinstance(kind.this, exp.DType) else str(kind.this)
        known = _KINDS.get(title, title)
        if known not in KINDS:
            self.statement.refuse(f"column {tree.name!r} has a type that is not known here ({title})", tokens[0])
        constraints = [constraint.args["kind"] for constraint in tree.args.get("constraints") or ()]
        has = {type(constraint): constraint for constraint in constraints}
        null = has.get(exp.NotNullColumnConstraint)
        default = has.get(exp.DefaultColumnConstraint)
        computed = has.get(exp.ComputedColumnConstraint)
        generated = None
        if computed is not None:
            generated = Generated.STORED if computed.args.get("persisted") else Generated.VIRTUAL
        primary = exp.PrimaryKeyColumnConstraint in has
        parameters = [] if known in ("ENUM", "SET") else kind.expressions
        line = self.statement.source.line(tokens[0].start)
        column = Column(
            name=tree.name,
            kind=known,
            arguments=tuple(self._number(parameter, tokens[0]) for parameter in parameters),
            members=len(kind.expressions),
            charset=self._charset(has, known, "utf8mb3" if title in _NATIONAL else self.charset, tokens[0]),
            nullable=not primary and (null is None or bool(null.args.get("allow_null"))),
            default=default is not None and not isinstance(default.this, exp.Null),
            auto_increment=exp.AutoIncrementColumnConstraint in has,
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
        if exp.UniqueColumnConstraint in has:
            keys.append(Key(KeyKind.UNIQUE, tree.name, part, line, element, inline=True))
        foreign_keys = []
        if exp.Reference in has:
            foreign_keys.append(
                self._foreign_key("", (tree.name,), has[exp.Reference], tokens, element, inline=True),
            )
        return Found((column,), tuple(keys), tuple(foreign_keys))

    def _charset(self, has: dict[type[exp.Expression], exp.Expression], kind: str, default: str, token: Token) -> str:
        if kind not in STRINGS:
            return "binary"
        named = has.get(exp.CharacterSetColumnConstraint)
        collated = has.get(exp.CollateColumnConstraint)
        charset = default
        if named is not None:
            charset = named.this.name.lower()
        elif collated is not None:
            charset = charset_of_collation(collated.this.name)
        if charset not in CHARACTER:
            self.statement.refuse(f"character set {charset!r} is not known here", token)
        return charset

    def _number(self, parameter: exp.Expression, token: Token) -> int:
        text = parameter.this.name if isinstance(parameter, exp.DataTypeParam) else parameter.name
        if not text.isdigit():
            self.statement.refuse(f"{text!r} is no length of a type", token)
        return int(text)

    def _key(self, tree: exp.Expression, tokens: Sequence[Token], element: Element | None, name: str) -> Key:
        listed: Sequence[exp.Expression]
        if isinstance(tree, exp.PrimaryKey):
            kind, title, listed = KeyKind.PRIMARY, "PRIMARY", tree.expressions
        elif isinstance(tree, exp.UniqueColumnConstraint) and isinstance(tree.this, exp.Schema):
            shape = tree.this
            kind, title = KeyKind.UNIQUE, shape.this.name if isinstance(shape.this, exp.Identifier) else name
            listed = shape.expressions
        elif isinstance(tree, exp.IndexColumnConstraint):
            kind = KeyKind(f"{tree.args['kind'].upper()} index") if tree.args.get("kind") else KeyKind.INDEX
            title, listed = tree.name, tree.expressions
        else:
            self.statement.refuse(f"an element is not understood ({tree.key})", tokens[0])
        return self.key(kind, title, listed, tokens, element)

    def key(
        self,
        kind: KeyKind,
        name: str,
        listed: Sequence[exp.Expression],
        tokens: Sequence[Token],
        element: Element | None,
    ) -> Key:
        """A key from the trees of its parts; their places are read from *tokens*."""
        opening = next((at for at, token in enumerate(tokens) if token.token_type == TokenType.L_PAREN), None)
        end = None if opening is None else closing(tokens, opening)
        places = split(tokens[opening + 1 : end]) if opening is not None and end is not None else []
        if len(places) != len(listed) or not all(places):
            self.statement.refuse(f"the columns of {kind} {name!r} are not understood", tokens[0])
        parts = tuple(_part(tree, place) for tree, place in zip(listed, places, strict=True))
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
            for words, field in _WORDS.items():
                if str(option).upper().startswith(words):
                    actions[field] = str(option).upper().removeprefix(words).strip()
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
    """The character set of a collation: ``utf8mb3`` of ``utf8mb3_general_ci``."""
    return collation.lower().partition("_")[0]


def _part(tree: exp.Expression, tokens: Sequence[Token]) -> KeyPart:
    inner = tree.this if isinstance(tree, exp.Ordered) else tree
    *_, before, last = (tokens[0], *tokens)
    descending = Span(before.end + 1, last.end + 1) if word(last) == "DESC" else None
    if isinstance(inner, exp.ColumnPrefix):
        return KeyPart(inner.this.name, int(inner.expression.name), span(tokens), descending)
    if isinstance(inner, exp.Column | exp.Identifier):
        return KeyPart(inner.name, None, span(tokens), descending)
    # sqlglot takes the prefix `a`(10) of a CREATE INDEX for a call; a real one stands in parentheses of its own.
    if isinstance(inner, exp.Anonymous) and len(inner.expressions) == 1 and inner.expressions[0].name.isdigit():
        return KeyPart(inner.name, int(inner.expressions[0].name), span(tokens), descending)
    return KeyPart("", None, span(tokens), descending)


def _type_span(tokens: Sequence[Token]) -> Span | None:
    if len(tokens) < 2:
        return None
    if len(tokens) > 2 and tokens[2].token_type == TokenType.L_PAREN:
        end = closing(tokens, 2)
        return None if end is None else span(tokens[1 : end + 1])
    return span(tokens[1:2])


def _stored_span(tokens: Sequence[Token]) -> Span | None:
    at = next((index for index, token in enumerate(tokens) if word(token) == "AS"), None)
    end = None if at is None or at + 1 >= len(tokens) else closing(tokens, at + 1)
    if end is None:
        return None
    if end + 1 < len(tokens) and word(tokens[end + 1]) == "VIRTUAL":
        return span(tokens[end + 1 : end + 2])
    return Span(tokens[end].end + 1, tokens[end].end + 1)
