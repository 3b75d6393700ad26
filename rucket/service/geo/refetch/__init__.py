"""Finds object data that this region has lost, and fetches that data from other regions."""
