"""Threads that use lxml at the same time."""

from __future__ import annotations

import copy

from lxml import etree

from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.formats.threads import xml_thread_pool


def test_a_thread_that_copies_a_tree_does_not_share_the_dictionary_of_its_owner():
    root = parse_xml("<cib><status/></cib>")
    parse_xml(f"<cib>{''.join(f'<name{number}/>' for number in range(100))}</cib>")

    def names_after_a_copy():
        copy.deepcopy(root)
        return etree.memory_debugger.dict_size()

    with xml_thread_pool() as pool:
        assert pool.submit(names_after_a_copy).result() < 100 < etree.memory_debugger.dict_size()
