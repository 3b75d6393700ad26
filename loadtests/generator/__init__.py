"""Sends, times and verifies the requests of a worker. Uses greenlets, but not Locust.

transport      an HTTP connection that never retries
signing        Signature Version 4
boto3_requests the headers, checksums and framing of boto3
client         the S3 requests
keyspace       the contents that each key may have
verification   compares responses with the key space
meter          times requests and detects stalls
users          performs the operation mix of a workload
feature_users  exercises versioning, Object Lock and conditional writes
engine         schedules the operations, either back to back or at a fixed rate
"""
