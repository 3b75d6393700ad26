"""MinIO and Rucket both start with values that they cannot use."""

import pytest

from tests.minio.differential.servers import running_rucket
from tests.minio.programs import Mc, running_minio
from tests.minio.tolerated_values import TOLERATED


@pytest.mark.parametrize("running", [running_minio, running_rucket])
def test_the_server_works_despite_unusable_values(running, tmp_path):
    variables = {name: value for each in TOLERATED.values() for name, value in each.items()}
    variables |= {"MINIO_DOMAIN": "s3.invalid:9000", "MINIO_API_CORS_ALLOW_ORIGIN": '"*"'}
    mc = Mc(tmp_path)

    with running(tmp_path, **variables) as server:
        mc.alias("s", *server)
        mc("mb", "s/data")
        assert [each["key"] for each in mc.json("ls", "s")] == ["data/"]
