"""Timers that undo a fault on a node when the runner no longer can, and power control through the cluster's fencing."""

from __future__ import annotations

import secrets
import shlex
import threading
from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from quorate.cib.query.nvpairs import Pairs, value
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
_POWER_ON = read_script(__name__, "power_on.sh")
# Some devices press the power button first, which would begin a clean shutdown.
IGNORE_POWER_BUTTON = ("systemd-run", "--collect", "systemd-inhibit", "--what=handle-power-key", "sleep", "180")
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
        """Run the script now, in case the healing has missed a node.

        On a node where the script fails, the timer is left to expire.
        """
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
    """The power switches of a real cluster: a peer asks Pacemaker's fencer. A node that does not answer is off.

    Corosync often misses a node before its device has confirmed the power-off. Pacemaker then fences the node too, and
    a reboot would power the node on. So the fencing action is ``off`` until :meth:`on` restores the action in
    *properties*.
    """

    def __init__(self, remote: Remote, nodes: Sequence[str], properties: Pairs) -> None:
        self._remote = remote
        self._nodes = nodes
        self._property = "fencing-action" if "fencing-action" in properties else "stonith-action"
        action = value(properties, self._property)
        self._restore = f"--update={action}" if action else "--delete"
        self.failure = ""
        """Why a request to a fence device has failed, if one has."""
        self._switched_off: dict[str, UndoTimer] = {}

    def state(self, node: str) -> BootState:
        return BootState(OFF, "") if node in self._switched_off else self._query_state(node)

    def _query_state(self, node: str) -> BootState:
        # A container has its host's boot id, so the start time of its first process counts too.
        argv = ["sh", "-c", "cat /proc/sys/kernel/random/boot_id; cut -d ' ' -f 22 /proc/1/stat"]
        try:
            return BootState(RUNNING, self._remote.run(node, argv, timeout=5).out)
        except Unreachable:
            return BootState(OFF, "")

    def off(self, node: str) -> None:
        if node in self._switched_off:
            return
        peers = self._peers(node)
        with suppress(Unreachable):
            self._remote.run(node, IGNORE_POWER_BUTTON, timeout=_TIMEOUT)
        self._switched_off[node] = UndoTimer(self._remote, peers, shlex.join(self._power_on(node)))
        try:
            self._set_action(peers[0], "--update=off")
            argv = ["stonith_admin", f"--fence={node}", f"--timeout={_FENCING_TIMEOUT // 3}"]
            result = self._remote.run(peers[0], argv, timeout=_FENCING_TIMEOUT)
            if result.rc:
                self._fail(f"the fence device of {node} does not work: `{' '.join(argv[:2])}`: {result.summary()}")
        except Failed:
            if self._query_state(node).status == RUNNING:
                self.forget(node)
            raise

    def on(self, node: str) -> None:
        """Power on *node* if :meth:`off` has switched it off. A node that the cluster has fenced is already rebooting.

        Raises Failed if the node is running, which makes the scenario worthless, or if no peer can power the node on.
        """
        if node not in self._switched_off:
            return
        if self._query_state(node).status == RUNNING:
            self._set_action(self._peers(node)[0], self._restore)
            self._fail(f"{node} is running, although its fence device has reported that it is off")
        errors = []
        for peer in self._peers(node):
            try:
                result = self._remote.run(peer, self._power_on(node), timeout=_FENCING_TIMEOUT)
            except Unreachable as error:
                errors.append(str(error))
                continue
            if not result.rc:
                self._switched_off.pop(node).cancel()
                return
            errors.append(f"{peer}: {result.summary()}")
        self._fail(f"{node} could not be powered on ({'; '.join(errors)}). Its peers keep trying after this run")

    def forget(self, node: str) -> None:
        """Restore the fencing action, and cancel the timer that would power on *node*, which is running."""
        if node in self._switched_off:
            self._set_action(self._peers(node)[0], self._restore)
            self._switched_off.pop(node).cancel()

    def _power_on(self, node: str) -> list[str]:
        return ["sh", "-c", _POWER_ON, "sh", node, self._property, self._restore]

    def _set_action(self, peer: str, option: str) -> None:
        argv = ["crm_attribute", "--type", "crm_config", "--name", self._property, option]
        run_checked(self._remote, peer, argv, timeout=_TIMEOUT)

    def _peers(self, node: str) -> list[str]:
        peers = [peer for peer in self._nodes if peer != node and self.state(peer).status == RUNNING]
        if not peers:
            raise Failed(f"no other node answers, so the fence device of {node} cannot be used")
        return peers

    def _fail(self, cause: str) -> None:
        self.failure = cause
        raise Failed(cause)
