"""An agent gets a CPU before the services do."""

import subprocess
import sys

import pytest

from quorate.agents.__main__ import NICENESS

PROGRAM = """
import os
from quorate.agents.__main__ import raise_priority
raise_priority()
print(os.nice(0), flush=True)
os.system("nice")
"""


def test_a_service_does_not_inherit_the_priority_of_its_agent() -> None:
    if subprocess.run(["nice", "-n", "-1", "true"], capture_output=True, check=False).stderr:
        pytest.skip("this account may not raise a priority")
    agent, child = subprocess.check_output([sys.executable, "-c", PROGRAM], text=True).split()
    assert int(agent) == NICENESS
    assert int(child) == 0
