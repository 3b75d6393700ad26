"""Reads and writes the bytes of objects."""
