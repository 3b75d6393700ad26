"""``rucket inspect``, which shows on-disk data as text or JSON."""

from __future__ import annotations

from typing import Final

from rucket.cli import inspect_blob, inspect_index, inspect_log, inspect_segment
from rucket.cli.command_group import command_group

_HELP: Final = """Show the contents of the files in a data directory.

These commands change nothing and work while the server is running. Secrets and object data are
never shown, only their sizes. docs/on_disk_format.md explains the fields.
"""

_EPILOG: Final = """Examples:

\b
  rucket inspect log ./data --from 1200 --limit 10
  rucket inspect index -d ./data                              row counts and log position
  rucket inspect index -d ./data --table OBJECTS --bucket photos --prefix 2026/
  rucket inspect blob 5f0c… -d ./data
  rucket inspect segment 1f00c0ffee42 -d ./data
"""

app = command_group("inspect", _HELP, epilog=_EPILOG)
app.command("log", help=inspect_log.HELP)(inspect_log.inspect_log)
app.command("index", help=inspect_index.HELP)(inspect_index.inspect_index)
app.command("blob", help=inspect_blob.HELP)(inspect_blob.inspect_blob_file)
app.command("segment", help=inspect_segment.HELP)(inspect_segment.inspect_segment)
