"""MinIO's service unit runs Rucket under real systemd, with only the program changed."""

import shlex
from contextlib import closing

import pytest

from tests.hosts.deployment import machines_or_skip
from tests.support.polling import wait_until
from tests.support.server import rucket_command

_UNIT = """[Unit]
Wants=network-online.target
After=network-online.target

[Service]
Type=notify
WorkingDirectory=/usr/local
User=minio-user
Group=minio-user
ProtectProc=invisible
EnvironmentFile=-/etc/default/minio
ExecStart={program} server $MINIO_OPTS $MINIO_VOLUMES
Restart=always
LimitNOFILE=1048576
TasksMax=infinity
TimeoutSec=infinity
SendSIGKILL=no

[Install]
WantedBy=multi-user.target
"""
_VARIABLES = """MINIO_VOLUMES="/srv/minio/sd{a...d}"
MINIO_OPTS="--console-address :9001"
MINIO_ROOT_USER=admin
MINIO_ROOT_PASSWORD=a-long-password
RUCKET__STORAGE__ASSUME_SEPARATE_DISKS=true
"""
_CURL = "curl -fsS --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 -u admin:a-long-password"
_UNSIGNED = "-H x-amz-content-sha256:UNSIGNED-PAYLOAD"


@pytest.mark.long
def test_the_unit_becomes_active_and_serves_again_after_a_power_cut(tmp_path):
    with closing(machines_or_skip(tmp_path / "machines", 1)) as machines:
        (address,) = machines.addresses
        unit = shlex.quote(_UNIT.format(program=rucket_command()[0]))
        machines.run(
            address,
            "useradd -r -m minio-user && install -d -o minio-user /srv/minio && "
            f"echo {shlex.quote(_VARIABLES)} > /etc/default/minio && "
            f"echo {unit} > /etc/systemd/system/minio.service && "
            "timeout 200 systemctl enable --now minio",
        )
        # The unit is active only once the server is ready, so these requests need no retry.
        machines.run(address, f"{_CURL} {_UNSIGNED} -X PUT http://127.0.0.1:9000/photos")
        machines.run(address, f"{_CURL} {_UNSIGNED} -X PUT -d cat 'http://[::1]:9000/photos/cat'")

        machines.cut_power(address)
        machines.restart(address)

        wait_until(
            lambda: machines.run(address, "systemctl is-active minio || true") == "active\n",
            "the unit is active",
            200,
        )
        assert (
            machines.run(address, f"{_CURL} {_UNSIGNED} http://127.0.0.1:9000/photos/cat") == "cat"
        )
