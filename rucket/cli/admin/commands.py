"""``rucket admin``, the group of commands that manage a running server."""

from __future__ import annotations

from typing import Final

from rucket.cli.admin import (
    buckets,
    cluster_secrets,
    devices,
    events,
    jobs,
    limits,
    master_keys,
    monitoring,
    objects,
    policies,
    service_keys,
    sessions,
    users,
)
from rucket.cli.command_group import command_group

_EPILOG: Final = """These commands need the credentials of the root user, or of a user or role whose
policies allow the corresponding admin actions. If you pass --config FILE, the root user's
credentials are read from the server's configuration file. Otherwise, the credentials are read from
RUCKET_ACCESS_KEY and RUCKET_SECRET_KEY, from this machine's settings, from your running server with
a generated root key, or from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, in that order.

\b
  rucket admin user create alice --display-name "Alice"
  rucket admin user list -f json
  rucket admin access-key create alice
  rucket admin policy simulate s3:GetObject photos/a.jpg --user alice
  rucket admin replication retry photos
  rucket admin bucket list
  rucket admin device list
  rucket admin job list
  rucket admin problems
  rucket admin user list -c /etc/rucket/rucket.toml
"""

app = command_group(
    "admin",
    "Manage users, buckets, replication, devices and jobs of a running server.",
    epilog=_EPILOG,
)
app.add_typer(users.app)
app.add_typer(users.access_keys)
app.add_typer(service_keys.app)
app.add_typer(sessions.app)
app.add_typer(buckets.app)
for group in limits.GROUPS:
    app.add_typer(group)
app.add_typer(objects.app)
app.add_typer(policies.app)
app.add_typer(buckets.replication)
app.add_typer(devices.app)
app.add_typer(jobs.app)
app.add_typer(events.app)
app.add_typer(master_keys.app)
app.add_typer(cluster_secrets.app)
app.add_typer(monitoring.app)
