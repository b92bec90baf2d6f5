"""Print the path of each Python package whose metadata this interpreter cannot read."""

import importlib.metadata
import pathlib
import sys


def main() -> None:
    for directory in filter(None, sys.path):
        for path in sorted(pathlib.Path(directory).glob("*.*-info")):
            try:
                package = importlib.metadata.PathDistribution(path)
                intact = package.metadata["Name"] and package.version and list(package.entry_points) is not None
            except Exception:
                intact = False
            if not intact:
                print(path)


if __name__ == "__main__":
    main()
