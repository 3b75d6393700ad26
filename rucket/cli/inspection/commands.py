"""``rucket inspect``, which shows on-disk data as text or JSON."""

from __future__ import annotations

from typing import Final

from rucket.cli.command_group import command_group
from rucket.cli.inspection import blob, index, log, segment

_HELP: Final = """Show the contents of the files in a data directory.

These commands change nothing and work while the server is running. Secrets and object data are
never shown, only their sizes. docs/internals/on_disk_format.md explains the fields.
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
app.command("log", help=log.HELP)(log.inspect_log)
app.command("index", help=index.HELP)(index.inspect_index)
app.command("blob", help=blob.HELP)(blob.inspect_blob_file)
app.command("segment", help=segment.HELP)(segment.inspect_segment)
