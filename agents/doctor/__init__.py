"""``quorate-doctor``, and the checks that need the agents' own code. No agent imports this package."""
