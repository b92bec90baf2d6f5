"""Run one OCF action. ``agents/launcher`` passes the path of the installed agent, then the action."""

import sys

if __name__ == "__main__":
    # Python runs with -IS, so the package can only be found relative to this file.
    sys.path.insert(0, __file__.rpartition("/quorate/agents/")[0])
    from quorate import __version__
    from quorate.agents.registry import load
    from quorate.lib.ocf.dispatch import run

    sys.exit(run(load(sys.argv[1].rpartition("/")[2]), sys.argv[2:], __version__))
