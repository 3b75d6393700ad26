"""Tests of `rucketctl load size` and `rucketctl load plan`."""
