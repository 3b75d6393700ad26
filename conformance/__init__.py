"""Measures a server's S3 compatibility by running Ceph's s3-tests unmodified from a checkout.

selection       the test sets D0, D1, D2 and all, from lists/classification.csv
suite           a checkout of s3-tests at the pinned commit, and its locked environment
configuration   generates s3tests.conf for a set of accounts
recorder        a pytest plugin that assigns accounts to workers and streams results
execution       runs and monitors pytest as a child process
measurement     selects the tests and the target of a run
results         test outcomes, failure causes and the results file
expectations    known failures and the regression gate
comparison      compares two runs
features        maps tests to S3 features
presentation    renders the report
compatibility   generates docs/reference/s3-compatibility.md
exploration     compares a server with the model of S3, which needs no checkout
gate            judges the checks of verify, s3-tests and a load by one baseline file
"""
