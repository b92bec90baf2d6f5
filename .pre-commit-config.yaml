# The fast part of `make check`, with the same tools. Run `make check` once to install them.
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: .venv/bin/ruff check --force-exclude
        language: system
        files: '\.py$'
      - id: ruff-format
        name: ruff format
        entry: .venv/bin/ruff format --force-exclude
        language: system
        files: '\.py$'
      - id: scripts
        name: shellcheck and erlc
        entry: tests/check_scripts.sh
        language: system
        types_or: [shell, erlang]
        pass_filenames: false
