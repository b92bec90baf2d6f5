"""Text from a web page or a terminal is read, or the error names the character that is in the way."""

from __future__ import annotations

import pytest

from quorate.cib.sources.document import parse_document
from quorate.cib.topology.reader import parse_topology
from tests.support.cib.builders import cib
from tests.support.cib.commands import run_cib
from tests.support.cib.fixture_types import Write
from tests.support.cib.topologies import LAB, VIP


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (LAB.replace("  ", "\u00a0\u00a0"), "line 2 contains U+00A0 (no-break space)"),
        (LAB.replace("name: power", "name:\u00a0power"), "line 9 contains U+00A0"),
        (LAB.replace("name: n2", "name: \u201cn2\u201d"), "line 6 contains U+201C (left double quotation mark)"),
        (LAB.replace("- name", "\u2013 name"), "line 9 contains U+2013 (en dash)"),
        (LAB.replace("galera", "gal\u200bera"), "line 14 contains U+200B (zero width space)"),
        (LAB.replace("nova-api", "nova\u2011api"), "line 17 contains U+2011"),
        (f"```yaml\n{LAB}```\n", "line 1 begins with a Markdown code fence"),
        (LAB.replace("  ", "&nbsp;&nbsp;"), "line 2 begins with an HTML entity"),
        ("[root@n1 ~]# crm configure show\nnode 1: n1\n", "line 1 begins with a shell prompt"),
        ("node 1: n1\nprimitive p Dummy \\\n\u200b op monitor interval=10\n", "line 3 contains U+200B"),
        ("node 1: n1\nprimitive p Dummy \\\n params\u00a0fake=17 state=/a\n", "line 3 contains U+00A0"),
        ('node 1: n1\nprimitive p Dummy params state="#a" fake=\u201cb\u201d\n', "line 2 contains U+201C"),
        (cib().replace('id="p"', "id=\u201dp\u201d"), "line 5 contains U+201D"),
    ],
    ids=lambda value: "text" if "\n" in value else value,
)
@pytest.mark.parametrize("command", ["lint", "verify"])
def test_pasted_character_is_named(write: Write, command: str, text: str, cause: str) -> None:
    code, output = run_cib(command, write(text))
    assert code != 0
    assert cause in output
    assert output.count("\n") == 1


def test_typographic_characters_are_allowed_in_comments_and_descriptions(write: Write) -> None:
    text = "# \u201cours\u201d\n" + LAB.replace("galera: {}", "galera: {}  # a\u00a0\u2013 b")
    assert parse_topology(text + VIP.replace('id="vip" ', 'id="vip" description="it\u2019s ours" ')).extra
    assert "U+" not in run_cib("lint", write(text + "mistake: 1\n")).output


def test_hint_belongs_to_the_file_that_has_the_error(write: Write) -> None:
    overlay = write("cluster: {name: \u2018ours\u2019}\n", "overlay.yaml")
    output = run_cib("generate", write(LAB), "--overlay", overlay).output
    assert "overlay.yaml:1: cluster.name" in output
    assert "line 1 contains U+2018" in output


def test_crmsh_text_may_have_typographic_characters_in_comments_and_quotes() -> None:
    text = '# \u201cours\u201d\nnode 1: n1\nprimitive p Dummy description="it\u2019s \\"ours\\" \u2013 really"\n'
    assert parse_document(text, "c.crm").root.xpath("//primitive/@description")
