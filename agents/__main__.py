"""Run one OCF action. ``agents/launcher`` passes the path of the installed agent, then the action."""

import gc
import os
import sys

if __name__ == "__main__":
    # Modules are never garbage. Scanning them during imports costs a tenth of a monitor's CPU time.
    gc.disable()
    # Python runs with -IS, so the package can only be found relative to this file.
    sys.path.insert(0, __file__.rpartition("/quorate/agents/")[0])
    from quorate import __version__
    from quorate.agents.registry import load
    from quorate.lib.ocf.dispatch import run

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
