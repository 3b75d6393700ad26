"""Joins a region to the other regions, and keeps a region able to rejoin them."""
