"""Stores blobs, which hold object data, on a node's devices, and manages those devices."""
