"""The base image is never built from packages that cannot be verified."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.lab.images import apt, base
from quorate.lib.errors import Unavailable


def test_a_missing_keyring_stops_the_build(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    offline = Mock()
    offline.api.pull.return_value = [{"error": "no route to the registry"}]
    monkeypatch.setattr("docker.DockerClient.from_env", lambda **_: offline)
    monkeypatch.setattr(apt, "KEYRING", str(tmp_path / "missing.gpg"))
    sources = apt.Sources("bookworm", "http://a.example/debian", "http://s.example/debian-security")
    with pytest.raises(Unavailable, match="debian-archive-keyring"):
        base.make_base(Mock(), sources, "quorate/root-12:test", {}, Progress())
