#!/usr/bin/python3 -B
"""Measure pawl and etcd, and draw the chart of the manual and the plot of value sizes.

The numbers come from four benchmarks, which README.md describes. Their output is kept in
build/bench/chart, and --redraw draws the images again without measuring.
"""

import argparse
import os
import re
import subprocess
from decimal import Decimal
from io import BytesIO
from pathlib import Path
from typing import NamedTuple

from faults import results
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator
from PIL import Image

TOP = Path(__file__).resolve().parents[2]
OUTPUT = TOP / "build/bench/chart"
COLOURS = {"pawl": "#0060a8", "etcd": "#e69f00"}
MARGIN_INCHES = 0.25

# Each row is a label and a point of the fault sweep. The selection includes faults under which
# pawl is no faster than etcd.
FAULT_ROWS = (
    ("the leader's fsync takes 400 ms", results.Point("fsync", "leader", 1, 400)),
    ("every member's fsync takes 50 ms", results.Point("fsync", "all", 1, 50)),
    ("all packets are delayed by 20 ms", results.Point("delay", "all", 1, 20)),
)
# Most puts fall between two pauses, so this row shows the longest gap instead of the median.
PAUSE = results.Point("pause", "leader", 1, 1500)


class Row(NamedTuple):
    """One pair of bars. unit follows each value."""

    label: str
    unit: str
    pawl: float
    etcd: float


def run(script, **variables):
    """Run a benchmark, and keep the tables that it prints."""
    with open(OUTPUT / f"{script}.txt", "w") as tables:
        command = [TOP / "tests/bench" / script]
        subprocess.run(command, env=os.environ | variables, stdout=tables, check=True)


def measure():
    """Run the parts of the benchmarks that the chart shows."""
    OUTPUT.mkdir(parents=True, exist_ok=True)
    run("run", QUICK="1", ROUNDS="3", SECONDS_EACH="2", TRIALS="10")
    run("kubernetes", SIZES="16", MEMBERS="3", ROUNDS="3")
    run("sizes")
    points = [str(PAUSE), *(str(point) for _, point in FAULT_ROWS)]
    sweep = [TOP / "tests/bench/faults/sweep.py", "--output", OUTPUT, *points]
    subprocess.run(sweep, check=True)


def cells(script, name, column, scale=1):
    """Return pawl's and etcd's number in a table. Column 0 follows the name of the server."""
    tables = (OUTPUT / f"{script}.txt").read_text()
    for server in results.SERVERS:
        line = re.search(rf"^{name} +{server} +(.*)", tables, re.MULTILINE)
        if not line:
            raise SystemExit(f"chart: {script}.txt has no row '{name}' for {server}")
        yield float(line[1].split()[column]) * scale


def panels():
    """Return the rows of each panel, by its title."""
    rate, ms, kube = "/s", " ms", "16 KB +3"
    faults = results.load(OUTPUT)

    def under_fault(point, result):
        return (faults[point][server]["healthy"][result] for server in results.SERVERS)

    return {
        "Throughput (longer is better)": [
            Row("gets, 64 clients", rate, *cells("run", "3-node get 64x1", 0)),
            Row("puts, 64 clients", rate, *cells("run", "3-node put 64x1", 0)),
            Row("puts, 1 client", rate, *cells("run", "3-node put 1x1", 0)),
            Row("transactions, 64 clients", rate, *cells("run", "3-node txn 64x1", 0)),
            Row("events for 1,000 watches", rate, *cells("run", "3-node watch 1000", 0)),
            Row("Kubernetes updates of 16 KB", rate, *cells("kubernetes", kube, 0)),
        ],
        "Latency and resources (shorter is better)": [
            Row("wait for a lock, 16 clients", ms, *cells("run", "3-node lock 16x1", 1, 0.001)),
            Row("CPU time per put", " µs", *cells("run", "3-node put 64x1", 3)),
            Row("Kubernetes: write amplification", " ×", *cells("kubernetes", kube, 3)),
            Row("Kubernetes: private memory", " MB", *cells("kubernetes", kube, 5)),
        ],
        "Failover: time without writes (shorter is better)": [
            Row("the leader is killed", ms, *cells("run", "the leader is killed", 0)),
            Row("the leader hangs or loses power", ms, *cells("run", "the leader is hung", 0)),
            Row("the leader pauses for 1.5 s: longest gap", ms, *under_fault(PAUSE, "gap_ms")),
        ],
        "Median latency of a put under a fault (shorter is better)": [
            Row(label, ms, *under_fault(point, "put_ms")) for label, point in FAULT_ROWS
        ],
    }


def rounded(value):
    """Format a number with two significant digits. Further digits would show only noise."""
    return f"{Decimal(f'{value:.1e}'):,f}"


def new_figure(width, height):
    """Return a figure with a margin on each side. The size is in inches."""
    x, y = MARGIN_INCHES / width, MARGIN_INCHES / height
    figure = Figure(figsize=(width, height))
    figure.set_layout_engine("constrained", rect=(x, y, 1 - 2 * x, 1 - 2 * y))
    return figure


def save(figure, path):
    """Write a PNG image. A palette makes the file much smaller."""
    image = BytesIO()
    figure.savefig(image)
    Image.open(image).convert("RGB").quantize(64, Image.Quantize.MAXCOVERAGE).save(
        path, optimize=True
    )


def draw_panel(axes, title, rows):
    """Draw a pair of bars for each row. The rows have different units, so each has its scale."""
    for offset, server in ((-0.19, "pawl"), (0.19, "etcd")):
        bars = axes.barh(
            [y + offset for y in range(len(rows))],
            [getattr(row, server) / max(row.pawl, row.etcd) for row in rows],
            height=0.36,
            color=COLOURS[server],
            label=server,
        )
        values = [rounded(getattr(row, server)) + row.unit for row in rows]
        axes.bar_label(bars, values, padding=3, fontsize=8.5)
    axes.set_yticks(range(len(rows)), [row.label for row in rows])
    axes.set(xlim=(0, 1.2), xticks=[], ylim=(len(rows) - 0.5, -0.5))
    axes.tick_params(left=False)
    axes.spines[:].set_visible(False)
    axes.set_title(title, loc="left", fontsize=10, fontweight="bold")


def draw_chart(path):
    """Write the chart as a PNG image."""
    content = panels()
    figure = new_figure(9, 8.5)
    column = figure.subplots(len(content), height_ratios=[len(rows) for rows in content.values()])
    for axes, (title, rows) in zip(column, content.items(), strict=True):
        draw_panel(axes, title, rows)
    figure.legend(
        handles=column[0].containers,
        title="Clusters of three members",
        loc="upper left",
        ncols=2,
        frameon=False,
        borderaxespad=0.8,
    )
    save(figure, path)


def draw_size_row(row, table, titles, ticks):
    """Draw one table of the size benchmark, with a panel for each column."""
    sizes = [int(size) for size in re.findall(r"(\d+) +pawl", table)]
    for column, (axes, title) in enumerate(zip(row, titles, strict=True)):
        lines = zip(*(cells("sizes", size, column) for size in sizes), strict=True)
        for server, values in zip(results.SERVERS, lines, strict=True):
            axes.loglog(sizes, values, "o-", color=COLOURS[server], label=server, markersize=3.5)
        axes.set_xticks(list(ticks.values()), list(ticks))
        axes.yaxis.set_major_locator(LogLocator(subs=(1, 2, 5)))
        axes.yaxis.set_major_formatter("{x:,g}")
        axes.minorticks_off()
        axes.grid(color="0.92")
        axes.spines[["top", "right"]].set_visible(False)
        axes.set_xlabel("value size, bytes")
        axes.set_title(title, loc="left", fontsize=10, fontweight="bold")


def draw_sizes(path):
    """Write the plot of the value sizes as a PNG image."""
    load, single = (OUTPUT / "sizes.txt").read_text().split("\n\n")
    figure = new_figure(11, 7.2)
    top, bottom = figure.subplots(nrows=2, ncols=3)
    draw_size_row(
        top,
        load,
        ("Puts per second", "CPU time per put, µs", "Write amplification"),
        {"64": 64, "256": 256, "1K": 1024, "4K": 4096, "16K": 16384, "64K": 65536},
    )
    draw_size_row(
        bottom,
        single,
        ("Latency of one put, ms", "Latency of one get, ms", "Fresh memory per byte put"),
        {"100K": 100_000, "300K": 300_000, "1M": 1_000_000},
    )
    top[0].legend(frameon=False)
    save(figure, path)


def main():
    """Measure, unless the command line says otherwise, and draw."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--redraw", action="store_true", help="only draw the stored results")
    os.chdir(TOP)
    if not parser.parse_args().redraw:
        measure()
    draw_chart(TOP / "docs/benchmarks.png")
    draw_sizes(TOP / "docs/value-sizes.png")


if __name__ == "__main__":
    main()
