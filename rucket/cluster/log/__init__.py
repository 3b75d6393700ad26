"""The replicated metadata log: Raft networking, voter changes, reads and catch-up."""
