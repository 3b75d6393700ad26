"""One run of the workload `transfers`."""

from functools import partial

from rucket.ports.blob_streams import BlobRange
from rucket.ports.tasks import for_each_concurrently
from tests.simulation.product.faults import HOLDER_FAULTS, limit_cpu
from tests.simulation.product.transfers.limits import STRIPE_BYTES, small_stripes
from tests.simulation.product.transfers.one_machine import OneMachine
from tests.simulation.product.transfers.world import TransferWorld

PROFILES = ((2, 2), (3, 2), (4, 2), (8, 4))
_FAULTS_BEGIN_S_MAX = 0.1


def run_seed(seed, listener=None):
    """Reads random ranges concurrently, while as many nodes fail as the profile tolerates."""
    profile, memory_bytes = PROFILES[seed % 4], (0, 3, 40, 999, 999)[seed % 5] * STRIPE_BYTES
    with small_stripes():
        world = TransferWorld(seed, profile, seed % 3, memory_bytes, listener)
        with world.reporting(seed):
            _read_during_faults(world, seed, profile[1])
            world.check_nothing_is_held()
            return world.result()


def _read_during_faults(world, seed, victim_count):
    random, blobs = world.random, {}
    for _ in range(3):
        size_bytes = random.randrange(12) * STRIPE_BYTES
        data = random.randbytes(size_bytes + random.choice((1, 7, 1001, STRIPE_BYTES)))
        blobs[blob_id := world.write(data)] = data
        if random.random() < 0.4:
            world.shuffle(blob_id)
    for node in random.sample(world.members.peers, random.randrange(3)):
        node.service.fragments = None  # The node runs an earlier release.
    victims = random.sample(world.members.peers, victim_count)
    healthy = [each for each in world.nodes.values() if each not in victims]
    for node in victims:
        fault = partial(random.choice(list(HOLDER_FAULTS.values())), node)
        world.scheduler.call_later(random.random() * _FAULTS_BEGIN_S_MAX, fault)
    if seed % 4 == 3:  # A CPU limit is no failure, so it may hit every node that is not frozen.
        for process in (world.process, *(each.process for each in healthy)):
            limit_cpu(process)
    if seed % 7 >= 5:
        machine = OneMachine(world)
        for _ in range(5):
            world.scheduler.call_later(random.random() * 0.3, machine.disturb)

    async def client(_):
        for _ in range(3):
            ranges, expected = [], b""
            for blob_id, data in random.choices(list(blobs.items()), k=random.randint(1, 3)):
                start = random.choice((0, random.randrange(len(data)), max(0, len(data) - 700)))
                part = data[start : start + random.choice((1, 300, 3000, len(data)))]
                ranges.append(BlobRange(blob_id, start, len(part), random.choice((0, len(data)))))
                expected += part
            found = await world.read(*ranges, pause_s=random.choice((0, 0, 0.3)))
            is_correct = found == expected
            assert is_correct, f"wrong bytes with seed {seed}"

    world.run(for_each_concurrently(world.tasks, range(3), client, 3))
    # A fault that began after the clients had finished would never be ended.
    world.run(world.tasks.sleep(_FAULTS_BEGIN_S_MAX))
