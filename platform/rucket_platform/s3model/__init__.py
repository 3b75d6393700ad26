"""Checks any S3 store against an executable model of S3.

model            the state of a bucket, and the responses that AWS's documentation allows
signing          every way of signing a request, correctly and incorrectly
client           sends the requests, and retries those that are safe to repeat
steps            programs, which are sequences of requests that refer to the model's state
ways             the ways of writing and reading an object
selection        the fixed programs that `rucketctl verify` runs
guards           the steps that set protections, and the ways of getting past them
unauthorized     a request without permission for every operation that botocore knows
policy_elements  the requests whose outcome depends on each element of a policy
protections      the fixed programs that check protections
means            the user's options for checking protections
sites            finds out whether a store has virtual-hosted addresses and a second account
random_programs  generates programs from a seed
parallel         calls functions concurrently, and reuses its threads
execution        runs one program against the store and the model
shrinking        reduces a program that shows a difference
scripts          writes the reduced program as a boto3 script
campaign         runs many programs against one store
"""
