"""The known failures of the IAM and STS tests."""

from conformance.compatibility import iam_section
from conformance.expectations import read_expectations
from conformance.selection import Selection, selected_tests
from tests.support.paths import REPOSITORY


def test_the_known_failures_are_iam_tests_and_the_manual_lists_them() -> None:
    known = read_expectations(REPOSITORY / "conformance" / "expectations" / "iam.toml").causes

    assert known.keys() < {test.node_id for test in selected_tests(Selection.IAM)}
    assert iam_section() in (REPOSITORY / "docs" / "reference" / "s3-compatibility.md").read_text(
        encoding="utf-8"
    )
