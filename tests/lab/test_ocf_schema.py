"""Every agent's metadata must satisfy the OCF 1.1 schema of pcs. It is laxer than the official one."""

from __future__ import annotations

import pytest
from lxml import etree

from quorate.agents.registry import AGENTS
from quorate.lab.docker import engine
from quorate.lib.ocf.agent import Agent
from tests.conformance.test_metadata_documents import document, every_agent

pytestmark = pytest.mark.core


@pytest.fixture(scope="module")
def schema(node_image: str) -> etree.RelaxNG:
    command = ["sh", "-c", "dpkg --listfiles pcs | grep -m 1 /ocf-1.1.rng$ | xargs cat"]
    text = engine.connect().containers.run(node_image, entrypoint=command, network_mode="none", remove=True)
    return etree.RelaxNG(etree.fromstring(text))


@every_agent
def test_the_metadata_is_valid(schema: etree.RelaxNG, agent: type[Agent]) -> None:
    assert schema.validate(document(agent, "1.1")), schema.error_log


def test_the_schema_rejects_metadata_without_a_name(schema: etree.RelaxNG) -> None:
    root = document(AGENTS[0], "1.1")
    del root.attrib["name"]
    assert not schema.validate(root)
