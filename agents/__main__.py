"""What the launcher starts Python with: the path of the installed agent, then the action."""

import sys

if __name__ == "__main__":
    # No site-packages and no environment: the agents' own packages are found beside this file.
    sys.path.insert(0, __file__.rpartition("/quorate/agents/")[0])
    from quorate.agents.launch import main

    sys.exit(main(sys.argv[1].rpartition("/")[2], sys.argv[2:]))
