"""A broker that is late: whether it stands still, or has much to do.

A restart mends the first, and makes the second worse: all its clients come back at once, to the brokers that are left.
What a broker's threads want of the processors tells them apart. That is the time that they run, and the time that they
wait for a processor: with too much to do on the machine, the second is the longer.
"""

from __future__ import annotations

from quorate.lib.ocf.daemon import RUN_DIR
from quorate.lib.system.process import read_recorded_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.agent import RabbitMQ
    from quorate.lib.system.host import Host

# The share of one processor from which on a broker has much to do, and the seconds for which that is looked at: a look
# of the sentinel that takes half a second longer than it should counts for nothing.
BUSY, SPAN = 0.5, 0.25
# Seconds after which a broker that is still late is restarted, whatever it does.
LONGEST = 600.0
# Seconds without a late greeting after which the next one is the first again.
OVER = 60.0


def work(agent: RabbitMQ, since: float) -> str:
    """What a broker that is late since *since* (s since the epoch) has to do; empty when a restart may help it."""
    if not 0 <= agent.host.clock.time() - since < LONGEST:
        return ""
    record = agent.pid_record()
    process = read_recorded_process(agent.host, record) if record else None
    if process is None or process.stopped:
        return ""
    before, began = _wanted(agent.host, process.pid), agent.host.clock.monotonic()
    agent.host.clock.sleep(SPAN)
    after = _wanted(agent.host, process.pid)
    if before is None or after is None:
        return ""
    share = (after - before) / (agent.host.clock.monotonic() - began)
    return f"the broker has work for {share:.1f} processors" if share >= BUSY else ""


def work_at_greeting(agent: RabbitMQ) -> str:
    """The same for one that greets nobody, which shallow monitors and the sentinel see every few seconds."""
    path, now = f"{RUN_DIR}/{agent.context.instance}.late", agent.host.clock.time()
    try:
        since, last = map(float, agent.host.files.read(path).split())
    except (OSError, ValueError):
        since, last = now, now
    if not 0 <= now - last < OVER:
        since = now
    try:
        agent.host.files.write(path, b"%.3f %.3f" % (since, now))
    except OSError:
        # The next time is then the first again.
        pass
    return work(agent, since)


def _wanted(host: Host, pid: int) -> float | None:
    """Seconds that the threads of *pid* have run or waited for a processor; None where the kernel does not tell."""
    folder, total = f"/proc/{pid}/task", 0
    try:
        for thread in host.files.listdir(folder):
            ran, waited, *_ = host.files.read(f"{folder}/{thread}/schedstat").split()
            total += int(ran) + int(waited)
    except (OSError, ValueError):
        return None
    return total / 1e9
