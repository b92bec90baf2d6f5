"""The agents' OCF metadata as XML."""

from __future__ import annotations

from lxml import etree

from quorate import __version__
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.metadata import render


def document(agent: type[Agent], api: str) -> etree._Element:
    return etree.fromstring(render(agent, __version__, api).encode(), etree.XMLParser(load_dtd=False, no_network=True))
