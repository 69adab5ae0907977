#!/usr/bin/python3 -B
"""Run pawl and etcd side by side under faults from mild to total. See tests/bench/README.md."""

import argparse
import asyncio
import json
import os
import shutil
import signal
import sys
import time
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from subprocess import PIPE

import plots
import results
from results import FAULTS, PAIRS, SERVERS

TRIAL = Path(__file__).with_name("trial")


class TrialError(Exception):
    """A trial has ended without valid results."""


@asynccontextmanager
async def start_trial(server, point, logs):
    """Yield the process of a trial, and end it afterwards."""
    logs.mkdir(parents=True)
    command = ["timeout", "--kill-after=20", "180", TRIAL, server, *map(str, point), logs]
    with open(logs / "trial.log", "w") as log:
        trial = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE, stderr=log)
    try:
        yield trial
    except BaseException:
        with suppress(ProcessLookupError):
            if trial.returncode is None:
                os.kill(trial.pid, signal.SIGTERM)
        raise
    finally:
        await trial.wait()


async def measure(point, logs):
    """Start a cluster of each server, and then inject the fault into both at the same time."""

    async def read_line(server):
        if line := await trials[server].stdout.readline():
            return line
        raise TrialError(f"see {logs / server / 'trial.log'}")

    async with AsyncExitStack() as stack:
        trials = {
            server: await stack.enter_async_context(start_trial(server, point, logs / server))
            for server in SERVERS
        }
        for server in SERVERS:
            await read_line(server)
        for trial in trials.values():
            trial.stdin.write(b"begin\n")
        return {server: json.loads(await read_line(server)) for server in SERVERS}


async def measure_row(point, directory):
    """Return the row of a point. An invalid trial is retried once, and keeps its logs."""
    logs = directory / "logs" / str(point)
    shutil.rmtree(logs, ignore_errors=True)
    try:
        return await measure(point, logs)
    except TrialError as error:
        print(f"{point}: retrying an invalid trial; {error}")
        first_error = str(error)
    try:
        return {**await measure(point, logs / "again"), "first_error": first_error}
    except TrialError as error:
        return {"error": str(error)}


async def sweep(points, jobs, directory):
    """Measure the points, and save and print each row when it is complete."""
    waiting = iter(points)
    start = time.monotonic()
    done = 0

    async def work(delay_s):
        nonlocal done
        await asyncio.sleep(delay_s)  # Clusters need the most CPU time while they start.
        for point in waiting:
            row = await measure_row(point, directory)
            results.save(directory, point, row)
            if done % 10 == 0 and point.fault in FAULTS:
                print(results.table_header())
            done += 1
            progress = f"[{done}/{len(points)}, {(time.monotonic() - start) / 60:.1f} min] {point}"
            if "error" in row:
                print(f"{progress}: not measured; {row['error']}")
            else:
                print(f"{progress}: {' / '.join(row[server]['effect'] for server in SERVERS)}")
                print(*results.table_lines(point, row), sep="\n")

    for number in signal.SIGINT, signal.SIGTERM:
        asyncio.get_running_loop().add_signal_handler(number, asyncio.current_task().cancel)
    async with asyncio.TaskGroup() as group:
        for job in range(min(jobs, len(points))):
            group.create_task(work(5 * job))


def report(points, directory):
    """Draw the plots, and list the notable points. Return whether all points have results."""
    stored = results.load(directory)
    rows = {point: row for point, row in stored.items() if "error" not in row}
    faults = {point.fault for point in points}
    for fault in faults & FAULTS.keys():
        plots.draw(rows, fault, directory / f"faults-{fault}.png")
    if faults & PAIRS.keys():
        plots.draw_pairs(rows, directory / "faults-pairs.png")
    worse = {
        point: text
        for point in points
        if point in rows and (text := ", ".join(results.clearly_worse(point, rows[point])))
    }
    missing = [point for point in points if point not in rows]
    print(
        f"\npawl is clearly worse at {len(worse)} of {len(points) - len(missing)} points,",
        f"that is, above {results.FACTOR} times etcd's result plus a margin,",
        f"or {results.PAIR_FACTOR} times for a pair:",
    )
    for point, text in worse.items():
        print(f"  {point!s:32}{text}")
    for point in points:
        if error := rows.get(point, {}).get("first_error"):
            print(f"The first trial of {point} was invalid; {error}")
    if missing:
        print("Not measured:", *missing)
    print(f"The results, plots and logs are in {directory}.")
    return not missing


def main():
    """Run the sweep that the command line selects."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "points",
        nargs="*",
        type=results.select,
        default=[results.select(fault) for fault in (*FAULTS, "pairs")],
        help=f"FAULT[/TARGET[/ELECTION_TIMEOUT_S[/LEVEL]]]; the faults are {', '.join(FAULTS)}, "
        "a pair such as fsync+kill, and pairs",
    )
    parser.add_argument("--jobs", type=int, default=6, help="points to measure at the same time")
    parser.add_argument(
        "--output", type=Path, default="build/bench/faults", help="directory of the results"
    )
    parser.add_argument("--redraw", action="store_true", help="only report the stored results")
    arguments = parser.parse_args()
    points = list(dict.fromkeys(point for group in arguments.points for point in group))
    directory = arguments.output.resolve()
    sys.stdout.reconfigure(line_buffering=True)
    if not arguments.redraw:
        if os.geteuid() != 0:
            parser.error("injecting faults needs root")
        os.environ.setdefault("ETCD", "build/bench/etcd")
        try:
            asyncio.run(sweep(points, arguments.jobs, directory))
        except asyncio.CancelledError:
            sys.exit("The sweep was interrupted. The finished points are saved.")
    sys.exit(0 if report(points, directory) else 1)


if __name__ == "__main__":
    main()
