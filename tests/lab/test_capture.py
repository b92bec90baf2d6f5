"""What someone who records the default lab's network can read."""

from __future__ import annotations

import pytest

from quorate.lab.docker.lab import Lab
from tests.support.lab.capture import assert_nothing_readable

pytestmark = pytest.mark.stage("agents")


@pytest.mark.timeout(900)
def test_only_galeras_replication_shows_secrets_or_data(lab: Lab) -> None:
    assert_nothing_readable(lab)
