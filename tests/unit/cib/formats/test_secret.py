"""Redaction neither prints a secret nor reveals it by the place of a redacted word."""

from __future__ import annotations

import pytest
from lxml import etree

from quorate.cib.formats.secret import Redactor
from quorate.cib.lint.run import lint
from quorate.cib.sources.document import parse_document
from tests.support.cib.builders import cib, meta, primitive


def with_parameters(pairs: str) -> str:
    return cib(primitive(children=meta("p", pairs, "instance_attributes")))


@pytest.mark.parametrize("word", ["password", "default", "secret", "plain-text", "contains"])
def test_password_that_is_a_word_of_a_message_leaves_the_message_alone(word: str) -> None:
    def messages(password: str) -> list[str]:
        return [finding.message for finding in lint(parse_document(with_parameters(f"passwd={password}"), "cib"))]

    found = messages(word)
    assert "p: passwd contains a plain-text secret" in found
    assert set(found) <= set(messages("calvin"))


@pytest.mark.parametrize(
    "report", ["p has passwd=sesame", "p has login=sesame", "the value 'sesame' is bad", "p runs open,sesame now"]
)
def test_such_a_password_is_redacted_where_a_value_is_quoted(report: str) -> None:
    root = etree.fromstring(with_parameters("passwd=sesame login=sesame command=open,sesame"))
    assert Redactor([root]).redact(report) == report.replace("sesame", "[redacted]")


def test_other_passwords_are_redacted_anywhere() -> None:
    root = etree.fromstring(with_parameters("passwd=s3same"))
    assert Redactor([root]).redact("cannot use s3same here") == "cannot use [redacted] here"
