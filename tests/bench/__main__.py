"""The entry point of ``make bench``."""

from quorate.cli.main import run
from tests.bench.command import bench

if __name__ == "__main__":
    run(bench, "python -m tests.bench")
