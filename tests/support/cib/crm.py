"""The command ``crm`` without its log file, which only root and the group haclient can write."""

import sys

from crmsh import log

if __name__ == "__main__":
    log.setup_logging(only_help=True)
    from crmsh import main

    sys.exit(main.run())
