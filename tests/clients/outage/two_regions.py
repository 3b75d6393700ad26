"""Real applications go through the outage and the return of a region: `make outage-test`.

The programs take minutes to install, so pytest collects this file only when it is named.
"""

import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from rucket_platform.clients.health import has_all_writes
from tests.clients.command_line import ClientFailedError
from tests.clients.locked_environments import DELTA_RS, RESTIC
from tests.clients.outage.applications import BUCKETS, DeltaLake, OpenTofu, Registry, Restic
from tests.minio.programs import find_program
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions, rucket_output


class _Site:
    """A region, and the applications that use it."""

    def __init__(self, server, provide_client, directory, stack):
        registry = shutil.which("docker-registry")
        assert registry, "install Debian's package docker-registry"
        home = directory / f"clients-{server.region}"
        self.server = server
        self.restic = Restic(provide_client(RESTIC), server, home / "restic")
        self.registry = Registry(registry, server, home / "registry", stack)
        self.tofu = OpenTofu(find_program("tofu"), server, home / "tofu", directory / "marker")
        self.delta = DeltaLake(provide_client(DELTA_RS), server, home / "delta")

    def write_without_locks(self, name):
        self.restic.back_up(name)
        self.registry.push(name)

    def await_writes_of(self, other):
        endpoint, sources = self.server.endpoint, [other.server.region]
        wait_until(lambda: has_all_writes(endpoint, sources, timeout_s=30), "the replication")


@pytest.fixture
def sites(tmp_path, provide_client):
    """The home region of all buckets, and the other region."""
    with ExitStack() as stack:
        regions = Regions(tmp_path)
        client, _ = regions.start(stack)
        for bucket in BUCKETS:
            location = {"LocationConstraint": NAMES[0]}
            client.create_bucket(Bucket=bucket, CreateBucketConfiguration=location)
        yield [_Site(each, provide_client, tmp_path, stack) for each in regions.servers.values()]


def _write_and_fail(failing, survivor):
    failing.restic.command.run("init")
    failing.write_without_locks("before")
    failing.tofu.create("before")
    failing.delta.append(1)
    survivor.await_writes_of(failing)
    failing.delta.append(2)  # The survivor must have this commit without any wait.
    failing.server.kill()


def _return_and_compare(returning, survivor):
    returning.server.start()
    returning.await_writes_of(survivor)
    survivor.await_writes_of(returning)

    returning.write_without_locks("after")
    returning.tofu.create("after")
    returning.delta.append(4)

    for site, other in ((survivor, returning), (returning, survivor)):
        site.await_writes_of(other)  # This includes the removal of restic's lock.
        for application in (site.restic, site.registry, site.tofu):
            assert application.verified_names() == ["after", "before", "during"]
        assert site.delta.verified_numbers() == [1, 2, 3, 4]
    assert returning.tofu.state() == survivor.tofu.state()


def test_everything_continues_while_the_home_region_is_alive(sites):
    home, other = sites
    _write_and_fail(other, home)

    home.write_without_locks("during")
    home.tofu.create("during")
    home.delta.append(3)

    _return_and_compare(other, home)


def test_locks_and_commits_wait_until_the_home_region_is_declared_away(sites):
    home, other = sites
    _write_and_fail(home, other)

    other.write_without_locks("during")
    assert other.restic.verified_names() == other.registry.verified_names() == ["before", "during"]
    with pytest.raises(ClientFailedError, match=r"(?s)acquiring the state lock.*503.*geo\W+away"):
        other.tofu.create("during")
    with pytest.raises(ClientFailedError, match=r"(?s)503.*geo away"):
        other.delta.append(3)
    assert other.tofu.verified_names() == ["before"]

    rucket_output("geo", "away", home.server.region, "--yes", "-e", other.server.endpoint)
    other.tofu.create("during")
    other.delta.append(3)

    _return_and_compare(home, other)


def test_writers_in_two_regions_never_share_a_lock_or_a_commit(sites):
    home, other = sites
    home.delta.append(0)
    other.await_writes_of(home)

    def write(site, numbers):
        for number in numbers:
            site.tofu.create(str(number), lock_timeout="120s")

    work = [(home, range(1, 5)), (other, range(5, 9))]
    with ThreadPoolExecutor(len(work)) as pool:
        list(pool.map(lambda each: write(*each), work))
        list(pool.map(lambda each: each[0].delta.append(*each[1]), work))

    for site, source in ((home, other), (other, home)):
        site.await_writes_of(source)
        assert site.tofu.verified_names() == list("12345678")
        assert site.delta.verified_numbers() == list(range(9))
