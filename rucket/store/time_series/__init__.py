"""Each node keeps a limited history of requests, capacity and bucket sizes for use in charts.

The history is not synced, replicated or backed up. Every record has a checksum, so a power failure
or a damaged disk only leaves a gap in a chart.
"""
