"""The handlers of the S3 operations. `rucket.wire.s3.routing` maps requests to these handlers."""
