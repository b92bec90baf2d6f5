"""Run one OCF action. ``agents/launcher`` passes the path of the installed agent, then the action."""

import gc
import os
import sys

if __name__ == "__main__":
    # The launcher has given this process a higher CPU priority than the services. Its children must not inherit that.
    try:
        os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
    except OSError:
        # A sandbox can forbid this call, and meta-data must still work there.
        pass
    # Turn off garbage collection during the imports. Modules are never garbage, and scanning them costs a tenth of a
    # monitor's CPU time.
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
    # Flush, and exit without Python's cleanup. Unloading the modules would cost a tenth of a monitor's CPU time.
    for stream in filter(None, (sys.stdout, sys.stderr)):
        try:
            stream.flush()
        except OSError:
            pass
    os._exit(code)
