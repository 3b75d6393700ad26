"""Restores a region, and keeps a region with old state from destroying data."""
