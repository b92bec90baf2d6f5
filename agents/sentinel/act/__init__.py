"""What the sentinel changes. docs/guides/health.md lists each action, its evidence, and how to turn it off."""
