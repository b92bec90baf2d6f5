#!/usr/bin/python3 -IS
"""A deliberately broken agent that deletes the stored messages before each start.

The cluster, its queues and its users survive, so neither Pacemaker nor a publisher notices. The checkers must.
"""

import shutil
import sys

sys.path.insert(0, __file__.rpartition("/resource.d/")[0] + "/lib")

import quorate
from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.lib.ocf.dispatch import run
from quorate.lib.system import enable_site_packages

MESSAGE_DIRS = ("msg_stores", "quorum")
"""The storage directories of classic and quorum queues."""


class LossyRabbitMQ(RabbitMQ):
    def launch(self) -> None:
        for directory in MESSAGE_DIRS:
            shutil.rmtree(f"{self.broker.env().directory}/{directory}", ignore_errors=True)
        super().launch()


if __name__ == "__main__":
    enable_site_packages()
    sys.exit(run(LossyRabbitMQ, sys.argv[1:], quorate.__version__))
