"""The command `rucketctl`: create, deploy, operate and test Rucket without a checkout."""
