"""Measures the errors of `rucketctl load size`."""
