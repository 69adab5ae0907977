"""A worker that shares partitions with others, which may also run partitions.mts.

Usage: python3 partitions.py NAME
"""

import asyncio
import signal
import sys
from contextlib import suppress

import pawl

PARTITIONS = 6
TRANSIENT = pawl.LockLost, pawl.MaybeApplied, pawl.NotAcquired, pawl.Unavailable
KEY = f"workers/{sys.argv[1]}"
stopping = asyncio.Event()


def is_mine(workers: pawl.aio.View, partition: int) -> bool:
    """Every worker computes the same assignment, because a snapshot is sorted by key."""
    keys = list(workers.snapshot)
    return not stopping.is_set() and KEY in keys and keys[partition % len(keys)] == KEY


async def work(client: pawl.aio.Client, workers: pawl.aio.View, partition: int) -> None:
    """Check the assignment only between items, so an item is finished before a handover."""
    # The timeout lets a waiter notice that the assignment has changed again.
    async with client.lock(f"locks/partition-{partition}", timeout=1) as lock:
        checkpoint = await client.get(f"checkpoints/{partition}")
        item = int(checkpoint.text) if checkpoint else 0
        while lock.is_held and is_mine(workers, partition):
            # After a crash, an item may be repeated.
            print(f"partition {partition} item {item}", flush=True)
            await asyncio.sleep(0.1)
            item += 1
            await lock.put(f"checkpoints/{partition}", str(item))


async def serve(client: pawl.aio.Client, workers: pawl.aio.View, partition: int) -> None:
    """Work on one partition whenever it is assigned to this worker."""
    while not stopping.is_set():
        if workers.error:
            raise workers.error
        if is_mine(workers, partition):
            with suppress(*TRANSIENT):
                await work(client, workers, partition)
        await asyncio.sleep(0.1)


async def main() -> None:
    """Serve all partitions until SIGTERM or Ctrl-C."""
    for number in signal.SIGINT, signal.SIGTERM:
        asyncio.get_running_loop().add_signal_handler(number, stopping.set)
    async with (
        pawl.aio.connect() as client,
        client.view("workers/") as workers,
        client.register(KEY, ""),
        asyncio.TaskGroup() as tasks,
    ):
        for partition in range(PARTITIONS):
            tasks.create_task(serve(client, workers, partition))


asyncio.run(main())
