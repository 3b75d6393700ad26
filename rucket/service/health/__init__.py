"""Decides whether a node can serve requests."""
