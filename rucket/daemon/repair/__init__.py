"""Repairs a node's metadata automatically."""
