"""Cluster membership in a running server: discovery, failure detection and version upgrades."""
