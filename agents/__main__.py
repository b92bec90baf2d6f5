"""Run one OCF action. ``agents/launcher`` passes the path of the installed agent, then the action."""

import gc
import os
import sys

NICENESS = -10


def raise_priority() -> None:
    """Let this process, but none that it starts, get a CPU before the services do.

    On an overloaded node, the action would otherwise reach Pacemaker's timeout. A monitor then restarts a service that
    is only slow, and a stop gets the node fenced. Pacemaker resets the priority of each agent, so no unit can set it.
    """
    try:
        os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
        os.setpriority(os.PRIO_PROCESS, 0, NICENESS)
    except OSError:
        # This needs root, and meta-data must work without.
        pass


if __name__ == "__main__":
    raise_priority()
    # Modules are never garbage. Scanning them during imports costs a tenth of a monitor's CPU time.
    gc.disable()
    # Python runs with -IS, so the package can only be found relative to this file.
    sys.path.insert(0, __file__.rpartition("/quorate/agents/")[0])
    from quorate import __version__
    from quorate.agents.registry import load
    from quorate.lib.ocf.dispatch import run
    from quorate.lib.system import enable_site_packages

    enable_site_packages()
    agent = load(sys.argv[1].rpartition("/")[2])
    gc.freeze()
    gc.enable()
    code = run(agent, sys.argv[2:], __version__)
    # An action leaves nothing else to finalise, and unloading the modules would cost another tenth.
    for stream in filter(None, (sys.stdout, sys.stderr)):
        try:
            stream.flush()
        except OSError:
            pass
    os._exit(code)
