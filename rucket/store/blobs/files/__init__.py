"""Stores each large blob in a separate file."""
