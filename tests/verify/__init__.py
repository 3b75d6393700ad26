"""`rucketctl verify` and the GitHub action, against real servers."""
