"""Runs the conformance kit against three nodes whose metadata is in PostgreSQL.

The arguments are those of `python -m conformance`, and `--pgbouncer` and `--latency-ms`.
"""

import argparse
import tempfile
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from conformance import __main__ as kit
from rucket_platform.targets.local_cluster import NodeLocation, combined_target, local_cluster
from rucket_platform.targets.local_server import LocalServer
from rucket_platform.targets.product import identify
from tests.support.database_route import add_route_options, routed
from tests.support.postgres import Postgres


@contextmanager
def database_target(route_options, *_, settings, users):
    with (
        Postgres() as postgres,
        routed(postgres, **route_options) as route,
        tempfile.TemporaryDirectory() as directory,
    ):
        locations = [NodeLocation(Path(directory, name)) for name in "abc"]
        database = route.settings(postgres.new_user())
        with local_cluster(locations, {**settings, "database": database}) as cluster:
            first, *others = cluster.servers
            cluster.servers = (LocalServer(first.plan, users), *others)
            yield identify(combined_target(cluster.start()))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    add_route_options(parser)
    options, arguments = parser.parse_known_args()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(kit, "selected_target", partial(database_target, vars(options)))
        raise SystemExit(kit.main(arguments))
