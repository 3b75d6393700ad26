"""Runs Rucket in a container for the tests of any project. See docs/testcontainers.md."""

from rucket_platform.containers.rucket_container import RucketConfig, RucketContainer, RucketUser

__all__ = ["RucketConfig", "RucketContainer", "RucketUser"]
