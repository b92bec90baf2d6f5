"""The release gate (``make test-all``) and the nightly jobs: their stages, the runner, and the verdict."""
