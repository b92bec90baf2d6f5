"""Where a CIB comes from: a file in any supported format, or the running cluster."""
