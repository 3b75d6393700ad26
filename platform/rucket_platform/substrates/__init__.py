"""Runs nodes and services as processes, containers or pods, and coordinates their restarts."""
