"""Reads erasure-coded blobs from the fragments on several nodes."""
