"""Removes nodes and regions from a running deployment without losing data."""
