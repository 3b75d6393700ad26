"""Checkpoints, which are full copies of the index at a log position, used for index rebuilds."""
