"""Protects a gateway from overload, and its users from each other."""
