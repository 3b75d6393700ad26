"""Moves blobs off a device that is being removed or replaced."""
