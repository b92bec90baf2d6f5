"""Check a CIB for known misconfigurations. Start with :func:`quorate.cib.lint.run.lint`."""
