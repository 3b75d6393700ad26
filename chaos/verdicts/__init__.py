"""Decides whether the system has kept its guarantees."""
