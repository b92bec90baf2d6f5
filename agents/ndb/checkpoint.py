"""Check the control files of a stopped data node's local checkpoints (LCP).

NDB ignores a control file that is missing or invalid. If it then finds no checkpoint of a fragment, it may restore the
fragment as empty and copy only the latest changes from its peers. NDB 9.7.4 reports such a node as started, although
it has no rows (see ``Restore::read_ctl_file_done`` in ``storage/ndb/src/kernel/blocks/restore.cpp``).

Fragment F of table T has ``LCP/0/TtFf.ctl`` or ``LCP/1/TtFf.ctl``, and its rows are in ``LCP/*/TtFf.Data``. Every table
and index has a ``DBDIH/St.FragList``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.lib.system.host import Files


MAGIC = b"NDBBCKUP"
CONTROL_FILE_SIZES = (4096, 8192)


def require_control_files(files: Files, file_system: str) -> None:
    """Raise ValueError if the directory *file_system* (``ndb_ID_fs``) has lost a control file. Raises OSError.

    A crash during a fragment's first checkpoint leaves an empty control file. That is no damage, because the redo log
    still has all rows.
    """
    lists = _list(files, f"{file_system}/D1/DBDIH")
    tables = {f"T{name[1:].removesuffix('.FragList')}" for name in lists if name.endswith(".FragList")}
    valid = set[str]()
    invalid = set[str]()
    empty = set[str]()
    with_rows = set[str]()
    for directory in _list(files, f"{file_system}/LCP"):
        for name in _list(files, f"{file_system}/LCP/{directory}"):
            fragment, _, kind = name.partition(".")
            if fragment.partition("F")[0] not in tables:
                continue
            if kind == "Data":
                with_rows.add(fragment)
            elif kind == "ctl":
                content = files.head(f"{file_system}/LCP/{directory}/{name}", max(CONTROL_FILE_SIZES) + 1)
                if content.startswith(MAGIC) and len(content) in CONTROL_FILE_SIZES:
                    valid.add(fragment)
                elif content:
                    invalid.add(fragment)
                else:
                    empty.add(fragment)
    if lost := (invalid | (with_rows - empty)) - valid:
        raise ValueError(f"The checkpoint file LCP/*/{min(lost)}.ctl is missing or invalid")
    # NDB checkpoints its own system tables before a node first counts as started, so some control file must be valid.
    if tables and not valid:
        raise ValueError("The directory LCP has no valid checkpoint")


def _list(files: Files, directory: str) -> list[str]:
    try:
        return files.listdir(directory)
    except (FileNotFoundError, NotADirectoryError):
        return []
