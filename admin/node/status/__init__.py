"""``quorate-status``: Pacemaker's view and a live check of every service. No agent imports this package."""
