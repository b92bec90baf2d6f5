"""Run the scenarios on an operator's own cluster, over ssh."""
