"""Timers that undo a fault on a node when the runner no longer can, and power control through the cluster's fencing."""

from __future__ import annotations

import secrets
import shlex
import threading
from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from quorate.lab.cluster.power import OFF, RUNNING, BootState
from quorate.lab.faults.base import NotInjected
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import Remote, Unreachable, run_checked
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script

DIRECTORY = "/run/quorate-drill"
LEASE = 30
"""Seconds without a sign of the runner after which a node undoes the fault."""
_RENEWAL_INTERVAL = 5.0
_TIMEOUT = 15.0
_FENCING_TIMEOUT = 180

_WATCH = read_script(__name__, "undo_timer.sh")
# Arguments: DIRECTORY LEASE WATCH. As a unit of its own, the timer outlives the ssh session.
_ARM = """set -e; umask 077; mkdir -p "$1"; cat >"$1/undo"; printf %s "$3" >"$1/watch"
systemd-run --quiet --collect --unit="quorate-undo-${1##*/}" /bin/sh "$1/watch" "$1" "$2"
"""
# A device with a delay could otherwise switch the node off after it has been switched on.
_POWER_ON = """if crm_mon --output-as=xml | grep -q '<fence_event.* status="pending"'; then exit 1; fi
stonith_admin --unfence="""
FIRE = 'for each; do [ ! -e "$each/undo" ] || { sh -e "$each/undo" && rm -r "$each"; } || rc=1; done; exit ${rc:-0}'
"""A shell script that makes the timers in the directories that are its arguments act now."""


class UndoTimer:
    """Makes *nodes* run the shell *script* unless this program keeps renewing the timer. Raises NotInjected."""

    def __init__(self, remote: Remote, nodes: Sequence[str], script: str) -> None:
        self._remote = remote
        self._nodes = nodes
        self._directory = f"{DIRECTORY}/{secrets.token_hex(6)}"
        self._ended = threading.Event()
        argv = ["sh", "-c", _ARM, "sh", self._directory, str(LEASE), _WATCH]
        try:
            call_each(lambda node: run_checked(remote, node, argv, timeout=_TIMEOUT, stdin=script.encode()), nodes)
        except Failed as failure:
            self.cancel()
            raise NotInjected(f"cannot start the timer that would undo the fault: {failure}") from None
        for node in nodes:
            threading.Thread(target=self._renew, args=(node,), daemon=True, name="undo-timer").start()

    def close(self) -> None:
        """Run the script now, in case the healing has missed a node. Where that fails, the timer expires."""
        self._end(["sh", "-c", FIRE, "sh", self._directory])

    def cancel(self) -> None:
        """End the timer without running the script."""
        self._end(["rm", "-rf", self._directory])

    def _end(self, argv: Sequence[str]) -> None:
        self._ended.set()
        call_each(partial(self._try, argv), self._nodes)

    def _renew(self, node: str) -> None:
        while not self._ended.wait(_RENEWAL_INTERVAL):
            self._try(["touch", f"{self._directory}/alive"], node)

    def _try(self, argv: Sequence[str], node: str) -> None:
        with suppress(Unreachable):
            self._remote.run(node, argv, timeout=_TIMEOUT)


class FencingPower:
    """The power switches of a real cluster: a peer asks Pacemaker's fencer. A node that does not answer is off."""

    def __init__(self, remote: Remote, nodes: Sequence[str]) -> None:
        self._remote = remote
        self._nodes = nodes
        self.failure = ""
        """Why a request to a fence device has failed, if one has."""
        self._switched_off: dict[str, UndoTimer] = {}

    def state(self, node: str) -> BootState:
        # A container has its host's boot id, so the start time of its first process counts too.
        argv = ["sh", "-c", "cat /proc/sys/kernel/random/boot_id; cut -d ' ' -f 22 /proc/1/stat"]
        try:
            return BootState(RUNNING, self._remote.run(node, argv, timeout=5).out)
        except Unreachable:
            return BootState(OFF, "")

    def off(self, node: str) -> None:
        peers = self._peers(node)
        self.forget(node)
        self._switched_off[node] = UndoTimer(self._remote, peers, _POWER_ON + shlex.quote(node))
        try:
            self._request(peers[0], "fence", node)
        except Failed:
            if self.state(node).status == RUNNING:
                self.forget(node)
            raise

    def on(self, node: str) -> None:
        """Power on *node* if :meth:`off` has switched it off. If the cluster has fenced it, it is rebooting."""
        if node in self._switched_off:
            self._request(self._peers(node)[0], "unfence", node)
            self.forget(node)

    def forget(self, node: str) -> None:
        """Cancel the timer that would power on *node*, which is running."""
        if timer := self._switched_off.pop(node, None):
            timer.cancel()

    def _peers(self, node: str) -> list[str]:
        peers = [peer for peer in self._nodes if peer != node and self.state(peer).status == RUNNING]
        if not peers:
            raise Failed(f"no other node answers, so the fence device of {node} cannot be used")
        return peers

    def _request(self, peer: str, action: str, node: str) -> None:
        argv = ["stonith_admin", f"--{action}={node}", f"--timeout={_FENCING_TIMEOUT // 3}"]
        result = self._remote.run(peer, argv, timeout=_FENCING_TIMEOUT)
        if result.rc:
            self.failure = f"the fence device of {node} does not work: `{' '.join(argv[:2])}`: {result.summary()}"
            raise Failed(self.failure)
