"""Import Quorate from standard input, without writing to the disk, and call ``serve()`` of one module.

The first line of input is ``{"sources": {relative path: text}, "module": name}``. The rest is left to that module.
"""

import importlib.abc
import importlib.util
import json
import sys
from importlib.machinery import ModuleSpec

ROOT = "/dev/null"
OLDEST_PYTHON = (3, 11)


class MemoryImporter(importlib.abc.SourceLoader):
    """Finds and loads modules and their data files. The annotations are quoted for an older Python."""

    def __init__(self, sources: "dict[str, str]") -> None:
        # The directory cannot exist, so no module is ever taken from the disk.
        self._sources = {f"{ROOT}/{path}": text for path, text in sources.items()}

    def find_spec(self, fullname: str, path: object, target: object = None) -> "ModuleSpec | None":
        if self.get_filename(fullname) not in self._sources:
            return None
        return importlib.util.spec_from_loader(fullname, self)

    def get_filename(self, fullname: str) -> str:
        stem = f"{ROOT}/{fullname.replace('.', '/')}"
        package = f"{stem}/__init__.py"
        return package if package in self._sources else f"{stem}.py"

    def get_data(self, path: str) -> bytes:
        if path not in self._sources:
            raise FileNotFoundError(path)
        return self._sources[path].encode()


def main() -> None:
    if sys.version_info < OLDEST_PYTHON:
        sys.exit("Python 3.11 or later is required")
    message = json.loads(sys.stdin.readline())
    sys.meta_path.insert(0, MemoryImporter(message["sources"]))
    importlib.import_module("quorate.lib.system").enable_site_packages()
    importlib.import_module(message["module"]).serve()


if __name__ == "__main__":
    main()
