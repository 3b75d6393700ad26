"""The state needed to deliver events, bucket notifications and audit records."""
