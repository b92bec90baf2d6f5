"""Compare configurations, predict the scheduler's response to a change, apply the change and roll it back."""
