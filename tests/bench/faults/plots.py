"""Draw the results of the fault sweep: one image for each fault, and one for all pairs."""

from io import BytesIO
from itertools import product
from math import nan

from matplotlib.figure import Figure
from PIL import Image
from results import (
    CONDITIONS,
    ELECTION_TIMEOUTS_S,
    EVENTS,
    FAULTS,
    MEMBERS,
    PAIR_TARGETS,
    PAIR_TIMEOUT_S,
    TARGETS,
    Point,
)

# The lines of etcd are wider, so that they remain visible where the results are equal.
SERVER_STYLES = {
    "etcd": {"color": "#e69f00", "linewidth": 2.6, "markersize": 6},
    "pawl": {"color": "#0060a8", "linewidth": 1.2, "markersize": 3.5},
}
TIMEOUT_STYLES = ("o-", "x:")
TARGET_TITLES = {"leader": "the leader", "follower": "a follower", "all": "all members"}

LATENCY = {
    "yscale": "log",
    "ylim": (0.3, 9000),
    "yticks": (1, 10, 100, 1000, 5000),
    "yticklabels": ("1 ms", "10 ms", "0.1 s", "1 s", "fails"),
}
GAP = {
    "yscale": "log",
    "ylim": (70, 40000),
    "yticks": (100, 1000, 10000),
    "yticklabels": ("0.1 s", "1 s", "10 s"),
}
NO_WRITE_MS = 100000  # Where a pair is drawn if its writes have not resumed.
LOSSES = {"ylim": (-0.3, 2.3), "yticks": (0, 1, 2)}

# Each row has a label, a metric, the members whose results are added, an axis, and a height.
PANELS = (
    ("median put,\nhealthy member", "put_ms", ["healthy"], LATENCY, 2),
    ("median put,\nfaulty member", "put_ms", ["faulty"], LATENCY, 2),
    ("longest write gap,\nhealthy member", "gap_ms", ["healthy"], GAP, 2),
    ("failed\ncalls", "failed_calls", MEMBERS, {}, 1.4),
    ("lost\nlocks", "lost_lock", MEMBERS, LOSSES, 0.8),
    ("lost\nwatches", "lost_watch", MEMBERS, LOSSES, 0.8),
)


def draw_lines(axes, rows, fault, target, metric, members):
    """Draw one panel. A point without results leaves a gap."""
    timeouts = zip(ELECTION_TIMEOUTS_S, TIMEOUT_STYLES, strict=True)
    for server, (timeout, style) in product(SERVER_STYLES, timeouts):
        line = (rows.get(Point(fault, target, timeout, level)) for level in FAULTS[fault].levels)
        values = [sum(row[server][m][metric] for m in members) if row else nan for row in line]
        axes.plot(values, style, label=f"{server}, E = {timeout} s", **SERVER_STYLES[server])


def draw(rows, fault, path):
    """Write the PNG image of one fault."""
    title, unit, levels = FAULTS[fault]
    figure = Figure(figsize=(9, 7.6), layout="constrained")
    heights = [panel[-1] for panel in PANELS]
    grid = figure.subplots(
        len(PANELS), len(TARGETS), sharex=True, sharey="row", height_ratios=heights
    )
    for column, target in zip(grid.T, TARGETS, strict=True):
        for axes, (label, metric, members, scale, _) in zip(column, PANELS, strict=True):
            draw_lines(axes, rows, fault, target, metric, members)
            axes.set(ylabel=label, xlabel=unit, **scale)
            axes.set_xticks(range(len(levels)), levels)
            axes.minorticks_off()
            axes.grid(color="0.92")
            axes.spines[["top", "right"]].set_visible(False)
            axes.label_outer()
        column[0].set_title(TARGET_TITLES[target])
    figure.align_ylabels()
    figure.suptitle(title, x=0.01, horizontalalignment="left", fontweight="bold")
    figure.legend(
        handles=list(grid[0, 0].lines),
        ncols=4,
        frameon=False,
        fontsize=9,
        borderaxespad=0.2,
        columnspacing=1,
    )
    save(figure, path)


def draw_pairs(rows, path):
    """Write the PNG image of all pairs: a line for each condition, and a panel for each event."""

    def gap_ms(point, server):
        if point not in rows:
            return nan
        return rows[point][server]["gap_ms"] if rows[point][server]["resumed"] else NO_WRITE_MS

    figure = Figure(figsize=(11, 7.6), layout="constrained")
    grid = figure.subplots(len(CONDITIONS), len(EVENTS), sharex=True, sharey="row")
    for panels, (name, (title, unit, levels)) in zip(grid, CONDITIONS.items(), strict=True):
        lines = list(product(PAIR_TARGETS, levels))
        labels = [f"{TARGET_TITLES[target]}, {level}" for target, level in lines]
        for axes, event in zip(panels, EVENTS, strict=True):
            points = [Point(f"{name}+{event}", t, PAIR_TIMEOUT_S, level) for t, level in lines]
            for server, style in SERVER_STYLES.items():
                gaps = [gap_ms(point, server) for point in points]
                size = 1.6 * style["markersize"]
                axes.plot(gaps, labels, "o", label=server, color=style["color"], markersize=size)
            axes.set(xscale="log", xlim=(70, 2 * NO_WRITE_MS), ylim=(len(lines) - 0.5, -0.5))
            axes.set_xticks((*GAP["yticks"], NO_WRITE_MS), (*GAP["yticklabels"], "none"))
            axes.minorticks_off()
            axes.grid(color="0.92")
            axes.spines[["top", "right"]].set_visible(False)
        panels[0].set_ylabel(f"{title}\n({unit})")
    for axes, title in zip(grid[0], EVENTS.values(), strict=True):
        axes.set_title(title, fontsize=10)
    figure.align_ylabels()
    figure.suptitle(
        "Time until the next write", x=0.01, horizontalalignment="left", fontweight="bold"
    )
    figure.legend(handles=list(grid[0, 0].lines), ncols=2, frameon=False, borderaxespad=0.2)
    save(figure, path)


def save(figure, path):
    """Write a PNG image. A palette makes the file much smaller."""
    image = BytesIO()
    figure.savefig(image)
    Image.open(image).convert("RGB").quantize(64, Image.Quantize.MAXCOVERAGE).save(
        path, optimize=True
    )
