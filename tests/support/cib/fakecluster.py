"""A fake cluster for plan and apply tests: the real scheduler and cibadmin on a CIB file."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from lxml import etree

from quorate.cib.plan.apply import SettleTimeout
from quorate.cib.scheduler.agent_attributes import set_promotion_scores
from quorate.cib.scheduler.runner import Injection, parse, simulate, steady_state
from quorate.cib.scheduler.synthetic_status import FEATURE_SET
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.system.host import Result
from tests.support.remote import FakeRemote

SMALL = """\
<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.7" admin_epoch="0" epoch="7" num_updates="3" have-quorum="1">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="o-name" name="cluster-name" value="small"/>
        <nvpair id="o-version" name="dc-version" value="2.1.5-abc"/>
        <nvpair id="o-fencing" name="stonith-enabled" value="false"/>
      </cluster_property_set>
    </crm_config>
    <nodes><node id="11" uname="n1"/><node id="12" uname="n2"/><node id="13" uname="n3"/></nodes>
    <resources>
      <primitive id="d" class="ocf" provider="pacemaker" type="Dummy">
        <instance_attributes id="d-params"><nvpair id="d-fake" name="fake" value="one"/></instance_attributes>
        <operations><op id="d-monitor" name="monitor" interval="10s" timeout="20s"/></operations>
      </primitive>
      <clone id="web-clone">
        <meta_attributes id="web-meta"><nvpair id="web-interleave" name="interleave" value="true"/></meta_attributes>
        <primitive id="web" class="ocf" provider="pacemaker" type="Dummy">
          <instance_attributes id="web-params"><nvpair id="web-fake" name="fake" value="one"/></instance_attributes>
        </primitive>
      </clone>
    </resources>
    <constraints/>
  </configuration>
  <status/>
</cib>
"""


def changed(*pairs: tuple[str, str], cib: str = SMALL) -> str:
    """Return *cib* after applying each (old, new) text replacement, which must match exactly once."""
    for old, new in pairs:
        assert cib.count(old) == 1, f"{old!r} occurs {cib.count(old)} times"
        cib = cib.replace(old, new)
    return cib


def settled(cib: str) -> str:
    """Return *cib* with the status section of a settled cluster."""
    return etree.tostring(_with_schema_of(cib, steady_state(cib).after), encoding="unicode")


def _with_schema_of(before: str, after: str) -> etree._Element:
    """Pacemaker 3's crm_simulate saves the upgraded copy that it schedules, but a real cluster keeps its schema."""
    root = parse(after)
    root.set("validate-with", parse(before).attrib["validate-with"])
    return root


class FakeCluster(Gateway):
    """A cluster whose CIB is a file in *directory*.

    ``crm_resource --wait`` simulates the pending transitions, with the *failing* operations injected. Tests can set
    ``before_load`` to act just before a load, and ``load_error`` to reject it. ``commands`` records every call.
    """

    def __init__(self, cib: str, directory: Path, failing: Iterable[Injection] = ()) -> None:
        remote = FakeRemote(["n1"], lambda call: self.answer(list(call.argv), (call.stdin or b"").decode()))
        super().__init__(remote, "n1")
        self.file = directory / "cluster.xml"
        self.file.write_text(cib)
        self.failing = tuple(failing)
        self.before_load: Callable[[], None] = lambda: None
        self.never_settles = False
        self.idle = True
        self.commands: list[tuple[str, ...]] = []
        self.load_error: Result | None = None

    @property
    def root(self) -> etree._Element:
        """The current CIB."""
        return parse(self.file.read_text())

    def bump_epoch(self) -> None:
        """Simulate a configuration change by another client."""
        root = self.root
        root.set("epoch", str(int(root.get("epoch", "0")) + 1))
        self.file.write_text(etree.tostring(root, encoding="unicode"))

    def answer(self, argv: Sequence[str], stdin: str) -> Result:
        """Record and emulate a command."""
        self.commands.append(tuple(argv))
        match tuple(argv):
            case ("cibadmin", "--query"):
                return Result(0, self.file.read_text(), "")
            case ("cibadmin", "--patch", *_):
                self.idle = False
                self.before_load()
                return self.load_error or self._patch(stdin)
            case ("cibadmin", "--force", "--delete-all", "--xpath", records):
                return self._delete(records)
            case ("crm_resource", "--wait", _):
                return self._run_transitions()
            case ("crm_resource", "--cleanup", "--resource", name):
                return self._cleanup(name)
            case _:
                return Result(127, "", f"{argv[0]}: not found")

    def _patch(self, patch: str) -> Result:
        # The installed cibadmin refuses the CIB of a newer Pacemaker.
        actual, supported = (f'crm_feature_set="{name}"' for name in (self.root.get("crm_feature_set"), FEATURE_SET))
        self.file.write_text(self.file.read_text().replace(actual, supported))
        environment = {**os.environ, "CIB_file": str(self.file), "PCMK_logfile": "none"}
        outcome = subprocess.run(
            ["cibadmin", "--patch", "--xml-pipe"],
            input=patch.replace(actual, supported),
            capture_output=True,
            text=True,
            env=environment,
            check=False,
        )
        self.file.write_text(self.file.read_text().replace(supported, actual))
        return Result(outcome.returncode, outcome.stdout, outcome.stderr)

    def _delete(self, xpath: str) -> Result:
        root = self.root
        for element in root.xpath(xpath):
            element.getparent().remove(element)
        self.file.write_text(etree.tostring(root, encoding="unicode"))
        return Result(0, "", "")

    def _run_transitions(self) -> Result:
        if self.never_settles:
            return Result(124, "", "Pending actions: start of d")
        if self.idle:
            return Result(0, "", "")
        self.idle = True
        failing = [each for each in self.failing if f'id="{each.value.split("_")[0]}"' in self.file.read_text()]
        for _ in range(3):
            run = simulate(self.file.read_text(), failing)
            root = _with_schema_of(self.file.read_text(), run.after)
            set_promotion_scores(root, run)
            self.file.write_text(etree.tostring(root, encoding="unicode"))
            if not run.steps:
                break
        return Result(0, "", "")

    def _cleanup(self, name: str) -> Result:
        root = self.root
        for resource in root.iterfind(f"status//lrm_resource[@id='{name}']"):
            for operation in list(resource):
                if operation.get("rc-code") not in ("0", "7"):
                    resource.remove(operation)
        for pair in root.xpath(f"status//nvpair[contains(@name, '{name}#')]"):
            pair.getparent().remove(pair)
        self.file.write_text(etree.tostring(root, encoding="unicode"))
        self.failing = ()
        self.idle = False
        return Result(0, "", "")


class Clock:
    """A fake clock that advances only in :meth:`sleep`."""

    def __init__(self) -> None:
        self.now = 0.0

    def monotonic(self) -> float:
        return self.now

    def time(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds


def fake_timeout(seconds: float = 30.0) -> SettleTimeout:
    """Return a timeout that uses a fake clock."""
    return SettleTimeout(seconds, Clock())
