#!/usr/bin/python3 -IS
"""A deliberately broken agent that bootstraps a new cluster at every start.

Each node is then Synced in its own primary component and accepts writes. Neither Pacemaker nor a client that stays on
one node notices. The checkers must.
"""

import sys

sys.path.insert(0, __file__.rpartition("/resource.d/")[0] + "/lib")

import quorate
from quorate.agents.galera.agent import Galera
from quorate.lib.ocf.dispatch import run


class SplitBrainGalera(Galera):
    def launch(self) -> None:
        start = self.start_procedure()
        start.bootstrap(start.position())


if __name__ == "__main__":
    sys.exit(run(SplitBrainGalera, sys.argv[1:], quorate.__version__))
