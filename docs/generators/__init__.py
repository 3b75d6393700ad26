"""Generates the reference pages of the manual from the source: `make docs-pages`."""
