"""Builds, orders and sends the changes for other regions."""
