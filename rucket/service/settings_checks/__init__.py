"""Keeps a node from using settings that contradict the store."""
