"""The metrics and the target bucket's policy for tests of access log delivery."""

from __future__ import annotations

POLICY = {
    "Version": "2012-10-17",
    "Statement": {
        "Effect": "Allow",
        "Principal": {"Service": "logging.s3.amazonaws.com"},
        "Action": "s3:PutObject",
        "Resource": "arn:aws:s3:::logs/*",
    },
}


class Counts:
    """Stands for `AccessLogMetrics`."""

    def __init__(self) -> None:
        self.delivered_count = self.refused_count = 0
        self.age_s = 0.0

    def delivered(self, line_count: int) -> None:
        self.delivered_count += line_count

    def refused(self, line_count: int) -> None:
        self.refused_count += line_count

    def waits(self, age_s: float) -> None:
        self.age_s = age_s
