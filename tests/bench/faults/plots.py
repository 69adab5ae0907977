"""Draw the results of the fault sweep: one image for each fault."""

from io import BytesIO
from itertools import product
from math import nan

from matplotlib.figure import Figure
from PIL import Image
from results import ELECTION_TIMEOUTS_S, FAULTS, MEMBERS, TARGETS, Point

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

    # A palette makes the file much smaller.
    image = BytesIO()
    figure.savefig(image)
    Image.open(image).convert("RGB").quantize(64, Image.Quantize.MAXCOVERAGE).save(
        path, optimize=True
    )
