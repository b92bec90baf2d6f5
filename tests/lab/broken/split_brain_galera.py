#!/usr/bin/python3 -IS
"""A deliberately broken agent that bootstraps a new cluster at every start.

Each node is then Synced in its own primary component and accepts writes. Neither Pacemaker nor a client that stays on
one node notices. The checkers must.
"""

import sys

sys.path.insert(0, __file__.rpartition("/resource.d/")[0] + "/lib")

import quorate
from quorate.agents.galera.agent import Galera
from quorate.agents.galera.bootstrap import Bootstrapper
from quorate.agents.galera.client import Component
from quorate.lib.ocf.dispatch import run
from quorate.lib.system import enable_site_packages


class SplitBrainGalera(Galera):
    def launch(self) -> None:
        self._launched = True
        node = self.starting_node()
        Bootstrapper(node).bootstrap(node.position())

    def _is_minority(self, component: Component) -> bool:
        """Let the start accept its component, and keep the monitors from finding that it has diverged."""
        return self._launched and super()._is_minority(component)


if __name__ == "__main__":
    enable_site_packages()
    sys.exit(run(SplitBrainGalera, sys.argv[1:], quorate.__version__))
