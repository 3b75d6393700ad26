"""Runs the conformance kit against three nodes whose metadata is in PostgreSQL.

The arguments are those of `python -m conformance`.
"""

import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from conformance import __main__ as kit
from rucket_platform.targets.local_cluster import NodeLocation, combined_target, local_cluster
from rucket_platform.targets.local_server import LocalServer
from tests.support.postgres import Postgres


@contextmanager
def database_target(*_, settings, users):
    with Postgres() as postgres, tempfile.TemporaryDirectory() as directory:
        locations = [NodeLocation(Path(directory, name)) for name in "abc"]
        database = postgres.settings(postgres.new_user())
        with local_cluster(locations, {**settings, "database": database}) as cluster:
            first, *others = cluster.servers
            cluster.servers = (LocalServer(first.plan, users), *others)
            yield combined_target(cluster.start())


if __name__ == "__main__":
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(kit, "selected_target", database_target)
        raise SystemExit(kit.main())
