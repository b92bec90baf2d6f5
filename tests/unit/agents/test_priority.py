"""An agent gets a CPU before the services do."""

import shutil
import subprocess
from pathlib import Path

import pytest

from quorate.lab import paths

PRINT_PRIORITIES = """
import os
print(os.nice(0), flush=True)
os.system("nice")
os._exit(0)
"""


def test_a_service_does_not_inherit_the_priority_of_its_agent(tmp_path: Path) -> None:
    if subprocess.run(["nice", "-n", "-1", "true"], capture_output=True, check=False).stderr:
        pytest.skip("this account may not raise a priority")
    package, launcher = tmp_path / "lib/quorate", tmp_path / "resource.d/quorate/keystone"
    (package / "agents").mkdir(parents=True)
    launcher.parent.mkdir(parents=True)
    shutil.copy(paths.PROJECT / "agents/launcher", launcher)
    shutil.copy(paths.PROJECT / "agents/__main__.py", package / "agents")
    (package / "__init__.py").write_text(PRINT_PRIORITIES)
    assert subprocess.check_output(["/bin/sh", launcher, "monitor"], text=True).split() == ["-10", "0"]
