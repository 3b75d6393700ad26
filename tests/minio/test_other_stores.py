"""The capability probe against real MinIO, Garage and SeaweedFS servers."""

import pytest
from rich.console import Console

from loadtests.bench.servers.__main__ import STORES
from rucket_platform.targets.capabilities import Capability, Support, probe
from rucket_platform.targets.product import identify
from rucket_platform.targets.target import Account, Target
from rucket_platform.tools.progress import Progress
from tests.minio.programs import find_program

GARAGE = {
    Capability.IF_NONE_MATCH: Support.WRONG,
    Capability.IF_MATCH: Support.WRONG,
    Capability.TAGGING: Support.NOT_SUPPORTED,
    Capability.VERSIONING: Support.NOT_SUPPORTED,
    Capability.OBJECT_LOCK: Support.NOT_SUPPORTED,
}


@pytest.mark.parametrize(
    ("store", "program", "product", "defects"),
    [
        ("minio", "minio", "MinIO 2025", {Capability.IF_MATCH: Support.WRONG}),
        ("garage", "garage", "Garage", GARAGE),
        ("seaweedfs", "weed", "SeaweedFS", {}),
    ],
)
def test_the_probe_finds_the_known_defects(tmp_path, store, program, product, defects):
    with STORES[store](tmp_path, program=find_program(program)) as running:
        endpoint = running.endpoint
        account = Account("main", endpoint.access_key, endpoint.secret_key)
        target = identify(Target(store, (endpoint.url,), endpoint.region, (account,)))
        findings = probe(target.connection(), Capability, Progress(Console(stderr=True)))
    assert target.product.startswith(product)
    assert {name: one.support for name, one in findings.items() if not one.works} == defects
