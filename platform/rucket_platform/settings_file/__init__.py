"""Parses stack files, and generates each node's `rucket.toml`."""
