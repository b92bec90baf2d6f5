"""The test record: which parts of ``make test-all`` and ``make soak`` have passed, and on which code."""
