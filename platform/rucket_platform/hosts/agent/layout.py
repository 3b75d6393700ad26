"""The names and paths that a deployment uses on a host.

```
/opt/rucket/<release>/       bin/rucket, app/, site/
/opt/rucket/current          link to the active release
/opt/rucket/proven, before   links to the last two releases that started successfully
/usr/local/bin/rucket        runs the current release
/etc/rucket/                 mode 0750
├── rucket.toml              the server's settings, mode 0600
├── node.json                the stack, region and node that own this host
├── rucket-deployment.json   the ID of the deployment that owns this host
├── access-keys.json         the keys of the declared users, mode 0600
├── ledger.json              the buckets and identities that the stack manages
├── mounts.json              the mount point of each directory that the node writes to
├── check-mounts             checks these mount points before each start
├── volumes, data_dir        the directories to mount into the container
├── tls/                     certificate.pem, key.pem
└── applied                  digest of what the running server was started with
/etc/systemd/system/rucket.service
/etc/systemd/system/rucket.service.d/hidden.conf    exists while the region is being removed
/var/lib/rucket              data, unless `devices` names other directories

/etc/rucket-monitoring/      stack (the owner), prometheus/, grafana/
/etc/rucket-front/           the same for the load balancer
/var/lib/rucket-front/       the region that the load balancer's clients use
/etc/rucket-canary/          the same for the canary, whose manifest is in /var/lib/rucket-canary
/etc/systemd/system/rucket-{prometheus,grafana,front,canary}.service
```
"""

from __future__ import annotations

import os
from pathlib import Path

PROGRAMS = Path("/opt/rucket")
COMMAND = Path("/usr/local/bin/rucket")
SETTINGS = Path("/etc/rucket")
UNITS = Path("/etc/systemd/system")
UNIT = UNITS / "rucket.service"
LOOPBACK_DROP_IN = UNITS / "rucket.service.d" / "hidden.conf"
MONITORING = Path("/etc/rucket-monitoring")
LOAD_BALANCER = Path("/etc/rucket-front")
CANARY = Path("/etc/rucket-canary")
STATES = Path("/var/lib")
LOCK = Path("/run/lock/rucket-deployment.lock")
MOUNT_CHECK_NAME = "check-mounts"

SERVICE = "rucket"
USER = "rucket"
SEARCH_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
LOWEST_UNPRIVILEGED_PORT = 1024

PYTHON_IMAGE = "localhost/rucket-python"
ENGINE = os.environ.get("RUCKET_ENGINE")
"""The container engine (`podman` or `docker`), if Rucket runs in a container on this host."""
