"""The login to Horizon that ends a deployment. tests/lab/test_horizon.py runs its program against the real one."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.lib.system.host import Result
from tests.support.deploy.workstation import SERVICES, Workstation, described


def test_a_first_page_that_does_not_load_fails_the_deployment(workstation: Workstation) -> None:
    password = (workstation.site / "secrets/admin-password").read_text().strip()

    def broken_horizon(node: str, argv: Sequence[str]) -> Result | None:
        assert password not in " ".join(argv)
        return Result(1, "", "/horizon/project/ returned 500") if "csrfmiddlewaretoken" in argv[-1] else None

    workstation.machines.intercept = broken_horizon
    topology = described(services=SERVICES.replace("sentinel", "dashboard: {}, sentinel"))
    output = workstation.run("deploy --yes", topology, code=1)
    assert "/horizon/project/ returned 500" in output.splitlines()[-1]
    assert "Horizon is at" not in output
