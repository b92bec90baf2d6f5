"""The framework for OCF resource agents: declarations, parameters, action dispatch and daemon management."""
