"""``quorate-status``: what Pacemaker, the sentinels and live checks show. No agent imports this package."""
