"""Lab profiles: additions to a topology that are kept here as ``NAME.yaml``.

Each profile includes the earlier profiles.
"""

from __future__ import annotations

from functools import reduce

import yaml

from quorate.cib.topology.model import Topology
from quorate.lab import paths
from quorate.lab.services import PROFILES, SERVICES


def profile_of(topology: Topology) -> str:
    """Return the smallest profile whose images have all services of *topology*."""
    present = {service.name for service in topology.services}
    return max(
        (service.profile for service in SERVICES if service.name in present), key=PROFILES.index, default=PROFILES[0]
    )


def overlays(profile: str, release: int) -> list[str]:
    """Return the YAML documents of *profile* for Debian *release*, in the order in which they apply."""
    names = PROFILES[1 : PROFILES.index(profile) + 1]
    texts = [(paths.LAB / "profiles" / f"{name}.yaml").read_text(encoding="utf-8") for name in names]
    return [_for_release(text, str(release)) for text in texts]


def _for_release(text: str, release: str) -> str:
    absent = [service.name for service in SERVICES if service.agent.releases and release not in service.agent.releases]
    document = yaml.compose(text)
    assert isinstance(document, yaml.MappingNode)
    for key, section in document.value:
        if key.value == "services":
            section.value = [(name, entry) for name, entry in section.value if name.value not in absent]
    return str(yaml.serialize(document))


def merged(text: str, additions: list[str]) -> str:
    """Return the topology *text* with *additions* merged into it, as one document that a lab can save."""
    if not additions:
        return text
    # YAML nodes keep the spelling of each scalar. Loading the values would turn the key `on` into a boolean.
    documents = (node for source in (text, *additions) for node in yaml.compose_all(source))
    return str(yaml.serialize(reduce(_merge, documents)))


def _merge(base: yaml.Node | None, addition: yaml.Node) -> yaml.Node:
    if not (isinstance(base, yaml.MappingNode) and isinstance(addition, yaml.MappingNode)):
        return addition
    items = {key.value: (key, value) for key, value in base.value}
    for key, value in addition.value:
        _, existing = items.get(key.value, (key, None))
        items[key.value] = key, _merge(existing, value)
    return yaml.MappingNode(base.tag, list(items.values()))
