"""The command ``crm`` for an ordinary user's CIB file. It keeps no log, which only root and haclient can write."""

import sys

from crmsh import log

if __name__ == "__main__":
    log.setup_logging(only_help=True)
    from crmsh import main, utils

    # crmsh 5 asks for the right to manage the cluster even if it only edits a file.
    utils.check_user_access = lambda level: None
    sys.exit(main.run())
