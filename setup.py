"""Two guards for the build. All settings are in pyproject.toml."""

import shutil
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py


class CleanBuild(build_py):
    """setuptools would ship all that an earlier build has left in build/lib, including deleted modules."""

    def run(self) -> None:
        shutil.rmtree(Path(self.build_lib, "quorate"), ignore_errors=True)
        super().run()


if not Path(".src/quorate/lib").is_dir():
    raise SystemExit(
        "The entries of .src/quorate are not symbolic links, so the package would be empty. "
        "Clone again with: git clone --config core.symlinks=true"
    )
setup(cmdclass={"build_py": CleanBuild})
