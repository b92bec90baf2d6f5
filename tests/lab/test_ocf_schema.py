"""Every agent's metadata must satisfy the OCF 1.1 schema that Pacemaker 3 ships."""

from __future__ import annotations

import pytest
from lxml import etree

from quorate.agents.registry import AGENTS
from quorate.lab.docker import engine
from quorate.lib.ocf.agent import Agent
from tests.support.agent_matrices import every_agent
from tests.support.agent_metadata import document

pytestmark = pytest.mark.stage("tools")

# Debian 12's Pacemaker lacks the schema, so it comes from Debian 13's package.
FETCH = """
schema=/usr/share/pacemaker/api/ocf-ra-1.1.rng
[ ! -e $schema ] || exec cat $schema
sed -i '/^$/,$d; s/^Suites: .*/Suites: trixie/' /etc/apt/sources.list.d/lab.sources
cd /tmp && apt-get -q update >&2 && apt-get -q download pacemaker-common >&2
dpkg-deb --fsys-tarfile pacemaker-common_*.deb | tar -xO .$schema
"""


@pytest.fixture(scope="module")
def schema(node_image: str) -> etree.RelaxNG:
    text = engine.connect().containers.run(node_image, entrypoint=["sh", "-c", FETCH], network_mode="host", remove=True)
    return etree.RelaxNG(etree.fromstring(text))


@every_agent
def test_the_metadata_is_valid(schema: etree.RelaxNG, agent: type[Agent]) -> None:
    assert schema.validate(document(agent, "1.1")), schema.error_log


def test_the_schema_rejects_metadata_without_actions(schema: etree.RelaxNG) -> None:
    root = document(AGENTS[0], "1.1")
    etree.strip_elements(root, "actions")
    assert not schema.validate(root)
