"""Runs the same scenarios against a real MinIO and Rucket, and compares the results."""
