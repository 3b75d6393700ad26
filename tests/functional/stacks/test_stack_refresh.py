"""An unchanged `up` needs as many requests and clients for many items as for few."""

import secrets
from collections import Counter
from dataclasses import asdict

import pytest
from botocore.client import BaseClient

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.s3 import Buckets
from rucket_platform.provider.guards.key_backup import SavedKeys
from rucket_platform.provider.plan.ledger import Entry, Kind
from rucket_platform.provider.plan.observation import read_contents
from rucket_platform.provider.plan.region_items import RegionItems

_COUNT = 6


@pytest.fixture
def connection(target, root_credentials):
    root = root_credentials
    return Connection(target.endpoint, target.region, root.access_key, root.secret_key)


@pytest.fixture
def names(connection):
    found = [f"a-{secrets.token_hex(4)}" for _ in range(_COUNT)]
    yield found
    with Buckets(connection) as buckets:
        for name in found:
            buckets.delete(name, force=False)
            AdminClient(connection).delete_user(name)


def _deploy(connection, names, **settings):
    """Return a function that refreshes the items, and returns their differences."""
    items = {}
    for name in names:
        items[f"bucket {name}"] = {"bucket": name, **settings}
        items[f"user {name}"] = {"user": name, "display_name": "Ann"}
        items[f"access keys of {name}"] = {"user": name, "key_count": 1}
    inputs = {"connection": asdict(connection), "items": items}
    deployed = RegionItems(inputs, {}, SavedKeys())
    deployed.apply()

    def refresh():
        current = RegionItems(inputs, deployed.state, SavedKeys())
        current.refresh()
        return current.differences()

    return refresh


def _count_calls(monkeypatch):
    counts = Counter()

    def count(owner, name, label):
        original = getattr(owner, name)

        def counted(*arguments, **options):
            counts[label] += 1
            return original(*arguments, **options)

        monkeypatch.setattr(owner, name, counted)

    count(AdminClient, "_request", "admin requests")
    count(BaseClient, "__init__", "S3 clients")
    count(BaseClient, "_make_api_call", "S3 requests")
    return counts


def test_a_refresh_and_a_plan_read_only_listings(connection, names, monkeypatch):
    refresh = _deploy(connection, names)
    entries = [Entry(kind, name) for name in names for kind in (Kind.BUCKET, Kind.ACCOUNT)]
    counts = _count_calls(monkeypatch)

    assert refresh() == {}
    assert counts == {"admin requests": 2}

    counts.clear()
    contents = read_contents(AdminClient(connection), entries, {it.thing for it in entries})
    assert len(contents.found) == len(entries)
    assert counts == {"admin requests": 3}  # The third request reads the state of the replication.


def test_buckets_share_one_client_and_need_one_request_for_a_setting(
    connection, names, monkeypatch
):
    refresh = _deploy(connection, names, tags={"team": "web"})
    counts = _count_calls(monkeypatch)

    assert refresh() == {}

    assert counts == {"admin requests": 2, "S3 clients": 1, "S3 requests": _COUNT}


@pytest.mark.parametrize("is_listed", [True, False])
def test_a_refresh_finds_each_kind_of_drift(connection, names, monkeypatch, is_listed):
    refresh, admin = _deploy(connection, names, tags={"team": "web"}), AdminClient(connection)
    if not is_listed:  # The users of a large store can be on a later page.
        monkeypatch.setattr(AdminClient, "first_users", lambda _: {})
    with Buckets(connection) as buckets:
        buckets.delete(names[0], force=False)
        buckets.configure(names[1], {"tags": {"by": "hand"}})
    admin.delete_user(names[2])
    admin.update_user(names[3], display_name="Bob", email=None)
    admin.delete_access_key(names[4], *admin.find_user(names[4]).access_key_ids)

    assert refresh() == {
        f"bucket {names[0]}": [],
        f"bucket {names[1]}": ["tags"],
        f"user {names[2]}": [],
        f"access keys of {names[2]}": [],
        f"user {names[3]}": ["display_name"],
        f"access keys of {names[4]}": ["key_count"],
    }
