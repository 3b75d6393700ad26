"""Decides which blobs garbage collection must keep."""
