"""`rucketctl verify`: checks a deployment without disturbing it.

options       the command-line options, which the gate shares
subject       the regions and nodes to verify
plan          which checks run, and in which order
time_limits   how long each phase may take
runner        runs checks concurrently, until a deadline or until the store is unresponsive
requirements  which checks the user selects, requires or accepts
scratch       creates temporary buckets, prefixes and accounts, and removes them
conflicts     erases the conflicts that the run has caused between regions
existing_bucket    confines a run to one prefix of the user's bucket
s3_checks, race_checks, client_checks, node_checks, replication_checks, health_checks, kit_checks
              the checks
results, report    their outcomes, and the HTML, JSON, JUnit and Markdown files
"""
