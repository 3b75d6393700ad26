"""The chart with metadata in PostgreSQL."""

import pytest

from tests.kubernetes.release import BUCKET, WAIT_S_MAX, differing, steady_writes, write_objects
from tests.support.postgres import PASSWORD, Postgres


@pytest.mark.timeout(1200)
def test_pods_on_a_database_restart_without_failed_writes(cluster, release):
    with Postgres(cluster.site.gateway) as postgres:
        user = postgres.new_user()
        files = f"password={postgres.password_file},ca.crt={postgres.directory}/cert.pem"
        release.kubectl("create", "secret", "generic", "database", f"--from-file={files}")
        url = postgres.url(user).partition("?")[0] + "?sslrootcert=/database/ca.crt"
        release.upgrade(
            "persistence.size=5Gi", f"database.url={url}", "database.existingSecret=database"
        )

        with release.client_of_service() as client:
            client.create_bucket(Bucket=BUCKET)
            bodies = write_objects(client, "before", 3)
            with steady_writes(client, "during") as written:
                release.kubectl("rollout", "restart", "statefulset/store")
                release.kubectl(
                    "rollout", "status", "statefulset/store", f"--timeout={WAIT_S_MAX}s"
                )
            assert differing(client, bodies | written) == []
        ((row_count,),) = postgres.execute("SELECT count(*) FROM rucket_rows", user)
        assert row_count > len(written) > 0
        assert PASSWORD not in release.last_words()
