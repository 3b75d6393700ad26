"""HTTP syntax that all APIs share: request targets, headers, percent-encoding and timestamps."""
