from collections import Counter

from loadtests.bench.servers.postgres_relay import MessageCounter


def test_the_relay_counts_messages_wherever_the_bytes_are_split():
    messages = (b"T", b"name"), (b"D", b"Z" * 20), (b"D", b""), (b"C", b"SELECT 2"), (b"Z", b"I")
    data = b"".join(kind + (len(body) + 4).to_bytes(4) + body for kind, body in messages)

    for size in range(1, len(data) + 1):
        counter, totals = MessageCounter(), Counter()
        for start in range(0, len(data), size):
            totals.update(counter.count(data[start : start + size]))
        assert [totals[number] for number in range(4)] == [1, 1, 2, len(data)]
