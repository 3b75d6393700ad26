"""Detects problems from a node's metrics, and explains what to do about them."""
