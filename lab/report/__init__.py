"""Reports of chaos runs: ``report.json``, a self-contained HTML page, a Markdown table, and comparisons."""
