"""Manages a node's devices and stores object data on them as blobs."""
