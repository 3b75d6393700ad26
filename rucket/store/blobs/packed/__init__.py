"""Packs small blobs into shared segment files, and compacts those files."""
