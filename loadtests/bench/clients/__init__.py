"""Sends requests to the stores under test."""
