"""The lab tests can still use the examples of the reference clusters. They would take long to show a mistake."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from quorate.admin.workstation.nodeconfig.output import render_to
from quorate.cib.topology.reader import parse_topology
from quorate.lab.layout import layout_of
from quorate.lab.workloads.endpoints import resolver
from tests.support.reference_clusters import REFERENCES, Reference


@pytest.mark.parametrize("reference", REFERENCES, ids=lambda reference: reference.name)
def test_the_clients_use_its_front_end_and_its_queues(reference: Reference, tmp_path: Path) -> None:
    topology = parse_topology(yaml.safe_dump(reference.topology(), sort_keys=False))
    first = layout_of("reference", topology).nodes[0]
    rendered, _ = render_to(topology, tmp_path)
    has_quorum_queues = any(b"rabbit_quorum_queue = true" in file.content for file in rendered.files[first.name])
    assert has_quorum_queues == (reference.queues == "quorum")
    assert resolver(topology, "keystone")
    assert resolver(topology, "nova-api")
