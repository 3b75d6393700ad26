"""Defines the sets of tests that count towards a score.

D1 contains the tests that a correct S3 server can pass. They cover AWS behaviour and Ceph's
documented deviations from it. D0 is the subset that AWS also passes. D2 extends D1 with IAM, STS
and SNS. IAM contains only the IAM and STS tests of D2. Tests that no server can pass, and
Ceph-specific tests, appear only in `all`.

lists/classification.csv (id, cls, sub, needs, reason, markers) assigns each test a class:

    a  standard
    b  Ceph only
    c  differs from AWS (c3: cannot pass on any server)
    d  standard, but needs configuration
"""

from __future__ import annotations

import csv
import tomllib
from dataclasses import dataclass
from enum import StrEnum
from functools import cache
from importlib.resources import files

_STANDARD = frozenset({"a", "d"})
_AWS_DEVIATIONS = frozenset({"c1", "c2"})
_IAM = frozenset({"iam-tenant", "iam-account", "iam-crossacct", "sts-core"})
_ACCOUNTS = _IAM | {"sns"}
_STORAGE_CLASSES = "storage-classes"
_WITHOUT_PARAMETERS = "[NOTSET]"
"""The suffix that pytest appends to a test ID if the configuration supplies no parameters."""


class Selection(StrEnum):
    """A named set of tests for which a score is reported."""

    D0 = "D0"
    D1 = "D1"
    D2 = "D2"
    ALL = "all"
    IAM = "IAM"


@dataclass(frozen=True, slots=True)
class ListedTest:
    """A test and its classification.

    Attributes:
        node_id: The pytest node ID, without any parameters that depend on the configuration.
        subclass: See lists/classification.csv.
        needs: The features that the configuration must provide.
    """

    node_id: str
    standard_class: str
    subclass: str
    needs: frozenset[str]
    reason: str

    @property
    def needs_storage_classes(self) -> bool:
        """Whether the test runs in the pass that configures additional storage classes.

        The pass is separate because other tests would otherwise run once for each pair of classes.
        """
        return _STORAGE_CLASSES in self.needs

    @property
    def needs_exclusive_accounts(self) -> bool:
        """Whether the test conflicts with concurrent tests that use the same accounts."""
        file = self.node_id.partition("::")[0]
        return not file.endswith(("test_s3.py", "test_headers.py", "test_s3select.py")) or (
            self.node_id.endswith("test_list_buckets_paginated")
        )

    def is_in(self, selection: Selection) -> bool:
        """Return whether the test belongs to `selection`."""
        if selection is Selection.ALL:
            return True
        if selection is Selection.IAM:
            return self.subclass in _IAM
        if self.standard_class in _STANDARD:
            return True
        if selection is Selection.D0:
            return False
        if self.subclass in _AWS_DEVIATIONS:
            return True
        return selection is Selection.D2 and self.subclass in _ACCOUNTS


@cache
def listed_tests() -> tuple[ListedTest, ...]:
    """Return all tests in suite order."""
    text = (files("conformance") / "lists" / "classification.csv").read_text(encoding="utf-8")
    return tuple(
        ListedTest(
            row["id"].removesuffix(_WITHOUT_PARAMETERS),
            row["cls"],
            row["sub"],
            frozenset(row["needs"].split()),
            row["reason"],
        )
        for row in csv.DictReader(text.splitlines())
    )


@cache
def disputed_tests() -> frozenset[str]:
    """Return the tests that contradict AWS, according to the packaged lists of known failures."""
    folder = files("conformance") / "expectations"
    return frozenset(
        test
        for name in ("d1.toml", "iam.toml")
        for group in tomllib.loads((folder / name).read_text(encoding="utf-8"))["known"]
        if "AWS" in group["cause"]
        for test in group["tests"]
    )


def selected_tests(selection: Selection) -> tuple[ListedTest, ...]:
    """Return the tests that belong to `selection`."""
    return tuple(test for test in listed_tests() if test.is_in(selection))
