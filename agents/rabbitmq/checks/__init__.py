"""The checks of a serving broker: readiness, and the monitors at depth 10 and 20."""
