"""`rucketctl verify`: checks a deployment within a time limit, without disturbing it.

subject       the regions and nodes to verify
plan          which checks run, in which order, and for how long
runner        runs checks concurrently until a deadline
scratch       creates temporary buckets and accounts, and removes them
s3_checks, node_checks, replication_checks, kit_checks    the checks
results, report    their outcomes, and the HTML, JSON and JUnit files
"""
