"""One table declares the cluster version of every feature."""

import re

from rucket.model import feature_versions
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, OLDEST_CLUSTER_VERSION
from tests.support.paths import REPOSITORY


def test_every_feature_has_a_version_that_this_release_can_reach():
    versions = {value for name, value in vars(feature_versions).items() if name.isupper()}

    assert versions == set(range(OLDEST_CLUSTER_VERSION + 1, NEWEST_CLUSTER_VERSION + 1))


def test_no_other_module_declares_a_feature_version():
    declaration = re.compile(r"^(?!\w*(FORMAT|PROTOCOL))\w+_VERSION(: Final)? = \d+", re.MULTILINE)
    sources = (REPOSITORY / "rucket").rglob("*.py")

    declaring = {path.name for path in sources if declaration.search(path.read_text())}

    assert declaring == {"feature_versions.py", "cluster_version.py"}
