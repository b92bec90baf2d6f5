"""The checks of ``make docs`` find each kind of mistake, and accept the corrected text."""

from __future__ import annotations

import pytest

from tests.documentation.check import comment_mistakes, page_mistakes, reference_mistakes
from tests.documentation.generate import regenerated

PRIMITIVE = "```text\nprimitive db ocf:quorate:galera \\\n  params % \\\n  op start timeout=60s\n```"


@pytest.mark.parametrize(
    ("page", "right", "wrong"),
    [
        ("Run `quorate cib\n%`.", "prove", "proof"),
        ("| a |\n| - |\n| `cib prove %` |", "--table", "--yes"),
        ("Add `%`.", "--table", "--tabular"),
        ("`%`", "quorate-recover", "quorate-repair"),
        ("`quorate-compute %`", "monitor", "report"),
        ("`quorate agent show %`", "galera", "postgres"),
        ("```sh\ncat x | sudo .venv/bin/quorate cib generate - \\\n --format % >x # --x\n```", "crm", "json"),
        ("1. Step\n\n    ```sh\n    ssh n1 'quorate-recover %'\n    ```", "--yes", "--table"),
        ("```console\nn1# quorate-status %\nquorate is output\n```", "--json", "-z"),
        ("`quorate chaos run --seed 7 %`", "kill-galera", "kill-postgres"),
        ("The scenario `%`.", "kill-galera", "kill-postgres"),
        ("`make %`", "demo", "demonstration"),
        ("`make lab %`", "DB=ndb", "DATABASE=ndb"),
        ("`make chaos SCENARIOS=%`", "smoke", "fog"),
        ("`make stage STAGE='core %'`", "ndb", "postgres"),
        ("`make nightly JOB=%`", "cloud", "core"),
        ("```yaml\nservices: {galera: {parameters: {%: 2s}}}\n```", "suspect_timeout", "suspect"),
        ("```yaml\n%: all\n```", "tls", "ssl"),
        ("```yaml\nnodes: [{name: a, address: 192.0.2.1}]\nservices: {galera: {}}\n%\n```", "fencing: none", ""),
        (PRIMITIVE, 'peers="a=192.0.2.1 b=192.0.2.2"', "peers=a colour=red"),
        (PRIMITIVE, "peers=a suspect_timeout=2s", "peers=a suspect_timeout=soon"),
        ("`primitive a ocf:quorate:dns-alias %`", "...", ""),
        ("`ocf:quorate:%`", "galera", "postgres"),
    ],
)
def test_a_mistake_in_a_page_is_found(page: str, right: str, wrong: str) -> None:
    assert list(page_mistakes(page.replace("%", right))) == []
    assert list(page_mistakes(page.replace("%", wrong)))


def test_a_stale_or_unterminated_generated_section_is_found() -> None:
    page = regenerated("<!-- generate: ndb-rules -->\n<!-- end generate -->\n")
    assert list(page_mistakes(page)) == []
    assert list(page_mistakes(page.replace("Severity", "Level")))
    assert list(page_mistakes(page.replace("<!-- end generate -->", "")))


def test_a_wrong_command_in_a_comment_is_found() -> None:
    text = "#   quorate cib lint a.yaml\n#   quorate cib tidy a.yaml\na: 1 # see `make tidy`"
    assert [line for line, _ in comment_mistakes(text)] == [2, 3]


def test_a_missing_page_or_anchor_is_found() -> None:
    text = "See README.md#quorate.\nSee docs/absent.md.\n(README.md#absent)\nhttps://example.org/docs/other"
    assert [line for line, _ in reference_mistakes(text)] == [2, 3]
