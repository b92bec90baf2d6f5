"""Delay the next start of an instance whose starts keep failing.

Pacemaker retries a failed start at once, and each failure aborts the transition. A clone that is ordered after the
failing one then starts on no node until ``migration-threshold`` is reached, even with an optional, interleaved order.

Pacemaker has no retry delay, but it sums all of a resource's ``fail-count-RESOURCE#OPERATION_INTERVAL`` attributes. So
the agent sets one of its own to INFINITY and deletes it with dampening (see ``--delay`` in attrd_updater(8)). attrd
then ends the delay by itself.
"""

from __future__ import annotations

from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.attributes import ENVIRONMENT
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import Context

# Seconds without a start. This is enough to recover a few other services in sequence.
RETRY_DELAY = 20
# Seconds for the fail count to reach the CIB, and for each command. An action has at most 3 s left after its deadline.
WRITE_TIMEOUT, COMMAND_TIMEOUT = 1.0, 2.0
POLL_INTERVAL = 0.05


def delay_next_start(context: Context) -> None:
    """Keep Pacemaker from starting this instance for RETRY_DELAY. Raises OcfError if attrd does not answer."""
    host = context.host
    # Dampening applies to all nodes' values of an attribute, so each node has its own name.
    name = f"fail-count-{context.instance}#backoff-{context.node}_0"

    def update(*arguments: str) -> None:
        result = host.run(["attrd_updater", "--name", name, *arguments], timeout=COMMAND_TIMEOUT, env=ENVIRONMENT)
        if result.rc:
            raise OcfError(ERR_GENERIC, f"attrd_updater failed: {result.last_line()}")

    update("--update-both", "INFINITY", "--delay", "0")
    try:
        # attrd would merge the deletion with a write that it has not begun.
        query = ["crm_attribute", "--type", "status", "--node", context.node, "--name", name, "--query"]
        deadline = Deadline(host.clock, WRITE_TIMEOUT)
        while host.run(query, timeout=WRITE_TIMEOUT, env=ENVIRONMENT).rc and not deadline.passed():
            host.clock.sleep(POLL_INTERVAL)
        update("--update-delay", "--delay", str(RETRY_DELAY))
    finally:
        update("--delete")
    context.log.warning(f"start: failed again, so Pacemaker will retry in {RETRY_DELAY} s")
