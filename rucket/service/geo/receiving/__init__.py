"""Checks and applies the changes that other regions send."""
