name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}

jobs:
  nightly:
    strategy:
      fail-fast: false
      matrix:
        # tests/gate/stages.py lists the stages of each job.
        job: [agents, incidents, failover, databases, deployment, cloud]
    runs-on: ubuntu-24.04
    # The offline stages need Debian's versions of Pacemaker and crmsh. The lab starts its own Docker engine in there.
    container:
      image: debian:12
      options: --init --privileged
      volumes: [/var/lib/docker]
    timeout-minutes: 360
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git make procps python3
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # The step ends before the job does, which leaves time to upload the reports.
      - run: make nightly JOB=${{ matrix.job }}
        timeout-minutes: 350
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: nightly-${{ matrix.job }}
          path: build/gate
