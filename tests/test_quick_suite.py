"""`make test` covers every package, and together with `make test-all` it runs every test once."""

import subprocess
import sys

from tests.support.paths import REPOSITORY
from tests.support.quick_suite import PATHS


def test_the_listed_paths_exist():
    assert [path for path in PATHS if not (REPOSITORY / path).exists()] == []
    assert [path for path in PATHS if (REPOSITORY / path).is_dir() != path.endswith("/")] == []


def test_every_package_with_unit_tests_has_some_in_the_quick_suite():
    folders = [file.parent.name for file in REPOSITORY.glob("tests/unit/*/__init__.py")]
    covered = {path.split("/")[2] for path in PATHS if path.startswith("tests/unit/")}

    assert covered == set(folders)


def test_only_listed_tests_without_another_tier_are_quick():
    quick, thorough = "test_nothing_is_lost_with_the_server", "test_a_cluster_grows_and_shrinks"
    files = "tests/functional/clusters/test_cluster.py", "tests/test_quick_suite.py"
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "-m", "quick", *files]

    listed = subprocess.check_output(command, cwd=REPOSITORY, text=True)

    assert quick in listed
    assert thorough in (REPOSITORY / files[0]).read_text()
    assert thorough not in listed
    assert files[1] not in listed
