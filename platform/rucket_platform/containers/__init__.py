"""Runs Rucket in a container so that any project can test against it.

See docs/guides/testing-with-rucket.md.
"""

from rucket_platform.containers.rucket_container import RucketConfig, RucketContainer, RucketUser

__all__ = ["RucketConfig", "RucketContainer", "RucketUser"]
