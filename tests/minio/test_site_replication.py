"""`rucketctl verify` grades a real multi-site store that is not Rucket."""

from pathlib import Path

from tests.minio.site_replication import distant_minio
from tests.verify.distant_sites import ALLOW_ALL


def test_the_breaches_of_site_replication_are_findings(tmp_path: Path) -> None:
    with distant_minio(tmp_path) as sites:
        for _ in range(4):  # A busy machine can miss a race.
            graded = sites.grade(*ALLOW_ALL, "--propagation-s=3")
            assert graded.code != 1, graded.output
            if graded.having("broken"):
                break

    assert graded.having("broken"), graded.output
    assert not graded.having("kept") & {5, 6, 8, 9, 10}, (
        "MinIO has no IAM API, and each site decides conditions alone"
    )
