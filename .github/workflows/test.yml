name: Tests

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        release: [12, 13]
    runs-on: ubuntu-24.04
    # The offline tests run Pacemaker's and crmsh's own tools, so they need Debian's versions.
    container:
      image: debian:${{ matrix.release }}
      # The tests that are marked "root" create mount and network namespaces.
      options: --init --privileged
    timeout-minutes: 30
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git make procps python3
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: make demo
      - run: make test

  test-lab:
    strategy:
      fail-fast: false
      matrix:
        release: [12, 13]
    runs-on: ubuntu-24.04
    # This includes building the lab's images.
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: sudo make test-lab RELEASE=${{ matrix.release }} PYTHON="$(command -v python3)"
      - name: Collect the lab's logs
        if: failure()
        run: |
          sudo .venv/bin/quorate collect --lab quorate -o lab.tar.gz || true
          sudo chown "$USER" lab.tar.gz
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: lab-logs-${{ matrix.release }}
          path: lab.tar.gz
