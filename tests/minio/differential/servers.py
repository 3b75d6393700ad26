"""Runs MinIO and Rucket with the same command line and variables."""

import base64
import sys
from contextlib import contextmanager
from pathlib import Path

from tests.minio.programs import running_minio
from tests.support.notification_receiver import Receiver

RUCKET = Path(sys.executable).with_name("rucket")
KMS_KEY = "test-key:" + base64.b64encode(bytes(range(32))).decode()


@contextmanager
def both_servers(tmp_path_factory):
    """Yields MinIO and Rucket. Both have the KMS key `test-key` and the webhook `hook`."""
    with Receiver() as receiver:
        variables = {
            "MINIO_KMS_SECRET_KEY": KMS_KEY,
            "MINIO_NOTIFY_WEBHOOK_ENABLE_hook": "on",
            "MINIO_NOTIFY_WEBHOOK_ENDPOINT_hook": receiver.url,
        }
        with (
            running_minio(tmp_path_factory.mktemp("minio"), **variables) as minio,
            running_rucket(tmp_path_factory.mktemp("rucket"), **variables) as rucket,
        ):
            yield minio, rucket


def running_rucket(directory, **variables):
    """Runs `rucket server` in place of MinIO."""
    settings = {"RUCKET__SERVER__WORKERS": "1", "RUCKET__METRICS__ENABLED": "false"}
    return running_minio(directory, program=RUCKET, **settings, **variables)
