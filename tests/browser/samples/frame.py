"""The pages that belong to no area."""

from tests.support.server import RucketProcess

PAGES = ["/sign-in", "/no-such-page"]


def seed(server: RucketProcess) -> None:
    """These pages show no stored data."""
