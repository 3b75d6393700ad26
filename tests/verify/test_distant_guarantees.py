"""Grades two real regions that are 100 ms apart."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.iam import IamClient
from tests.verify.distant_sites import ALLOW_ALL, distant_rucket

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]
_ATTEMPTS = range(4)
"""A busy machine can miss a race, which a test must then repeat."""


def assert_nothing_remains(sites):
    assert not sites.bucket_names()
    for connection in sites.connections:
        with IamClient(connection) as iam:
            assert not iam.call("list_users")["Users"]
        assert AdminClient(connection).geo_status().conflict_count == 0


def test_the_current_code_keeps_every_guarantee_that_healthy_links_can_show(tmp_path):
    kept, expected = set(), {1, 2, 3, 4, 5, 7, 10}
    with distant_rucket(tmp_path) as sites:
        for _ in _ATTEMPTS:
            graded = sites.grade(*ALLOW_ALL)
            assert not graded.having("broken"), graded.output
            assert_nothing_remains(sites)
            if (kept := kept | graded.having("kept")) == expected:
                break

    assert kept == expected, graded.output


def test_the_breaches_of_release_0_6_0_are_reported_with_scripts_that_show_them(tmp_path):
    shown, expected = set(), {2, 4, 5, 7}
    with distant_rucket(tmp_path, "b32f4d4") as sites:
        for attempt in _ATTEMPTS:
            graded = sites.grade(*ALLOW_ALL, "--propagation-s=3")
            assert graded.code != 1, graded.output
            assert graded.checks["Temporary data"]["status"] == "passed", graded.output
            scripts = [
                (number, difference["script"], 3 * (attempt + 1))
                for number in graded.having("broken") - shown
                for difference in graded.checks[f"Guarantee {number}"]["differences"]
            ]
            with ThreadPoolExecutor(4) as pool:
                runs = list(pool.map(lambda it: sites.run_script(*it[1:]), scripts))
            for (number, *_), done in zip(scripts, runs, strict=True):
                shown |= {number} if done.stderr == "The store shows the breach.\n" else set()
            if shown >= expected:
                break

    assert shown >= expected, graded.output
