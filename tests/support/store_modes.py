"""The servers of a store in each mode, before they are started."""

from tests.support.cluster import Cluster
from tests.support.machine import machine_on
from tests.support.postgres import DatabaseCluster, Postgres
from tests.support.regions import Regions
from tests.support.server import RucketProcess


def servers_of(mode, directory, stack):
    """Returns the servers of a mode. A number is a machine with that many disks."""
    match mode:
        case "server":
            return [RucketProcess(directory, {"server": {"workers": 1}})]
        case "cluster":
            return list(Cluster(directory).servers.values())
        case "database":
            postgres = stack.enter_context(Postgres())
            database = postgres.settings(postgres.new_user())
            return list(DatabaseCluster(directory, database).servers.values())
        case "regions":
            return list(Regions(directory).servers.values())
    paths = [directory / f"data{number}" for number in range(mode)]
    storage = {"assume_separate_disks": True}
    return [machine_on(directory, paths, storage=storage, server={"workers": 1})]
