"""`rucketctl gate` judges the checks of `verify`, s3-tests and a load by one baseline file.

baseline    the file, which says what runs and what is expected
checks      records and applies the expectations for the checks of `verify`
s3_tests    runs the suite, and judges each test
load        runs the load in a child process, and judges its figures
noise       estimates how much of a load's change may come from the machine

Each part returns the results of `verify`, so that one report shows them all.
"""
