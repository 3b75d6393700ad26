"""Builds the components of each process and connects ports to their implementations."""
