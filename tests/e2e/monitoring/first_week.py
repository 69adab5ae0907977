"""Print a `promtool test` file with the first week of a healthy cluster.

usage: first_week.py RULES START <SERIES

SERIES is one scrape of real members, and START is the Unix time at which the clock of RULES begins.
Each series that a rule uses is extended to a week. It keeps its value unless value_at() models it.
"""

import json
import re
import sys

HOUR = 60  # all times are in minutes since START
DAY = 24 * HOUR
WEEK = 7 * DAY
STEP = 2  # between scrapes; promtool cannot load more than 10,000 samples of a series
# The first backup is almost a day after the start, and each is up to an hour late.
BACKUPS = [day * DAY + 23 * HOUR + day % 2 * HOUR for day in range(7)]
# The second rolling restart makes the members forget a backup just after it was saved.
ROLLING_RESTARTS = [2 * STEP, BACKUPS[2] + STEP]
DOWNTIME = STEP
RENEWAL = 16 * HOUR  # of server.crt, which lasts a day


class Cluster:
    def __init__(self, series, start):
        self.start = start
        self.names = [labels["instance"] for name, labels, _ in series if name == "up"]
        self.name_of_id = {
            labels["server_id"]: labels["instance"]
            for name, labels, _ in series
            if name == "etcd_server_id"
        }

    def stops(self, member):
        return [begin + DOWNTIME * self.names.index(member) for begin in ROLLING_RESTARTS]

    def down_for(self, member, now):
        """Return the number of minutes for which the member has been down, or 0."""
        return sum(now - stop + 1 for stop in self.stops(member) if stop <= now < stop + DOWNTIME)

    def started(self, member, now):
        return max([0] + [stop + DOWNTIME for stop in self.stops(member) if stop <= now])

    def unix_time(self, minute):
        return self.start + 60 * minute

    def value_at(self, name, labels, scraped, now):
        member = labels["instance"]
        started = self.started(member, now)
        if name == "up":
            return int(not self.down_for(member, now))
        if self.down_for(member, now):
            return "stale"
        if name == "process_start_time_seconds":
            return self.unix_time(started)
        if name == "etcd_server_leader_changes_seen_total":
            # In the worst case, each member is the leader when it stops.
            return 1 + sum(started < stop <= now for m in self.names for stop in self.stops(m))
        if name == "etcd_network_active_peers":
            return int(not self.down_for(self.name_of_id[labels["Remote"]], now))
        if name == "pawl_member_lag_seconds":
            return 60 * self.down_for(self.name_of_id[labels["member"]], now)
        if name == "pawl_last_backup_timestamp_seconds":
            own = BACKUPS[self.names.index(member) :: len(self.names)]
            return max([0] + [self.unix_time(t) for t in own if started <= t <= now])
        if "expiry" in name and labels.get("file", "").endswith("server.crt"):
            return self.unix_time(now // RENEWAL * RENEWAL + DAY)
        if name.endswith("_bucket"):  # each fsync and each round trip takes 20 ms
            return 60 * (now - started) if float(labels["le"]) >= 0.02 else 0
        return scraped


def parse(line):
    name, labels, value = re.fullmatch(r"(\w+)\{(.*)\} (\S+)\n", line).groups()
    return name, dict(re.findall(r'(\w+)="(.*?)"', labels)), value


def is_needed(name, labels, rules):
    """Of the histograms, only a few buckets of one member are used, which saves most of the time."""
    if name.endswith("_bucket"):
        return name in rules and labels["instance"] == "n1" and not 0.04 < float(labels["le"]) < 1e9
    return name in rules


def main():
    with open(sys.argv[1], encoding="utf-8") as file:
        rules = set(re.findall(r"(\w+)\{job", file.read()))
    series = [parse(line) for line in sys.stdin]
    cluster = Cluster(series, int(sys.argv[2]))
    scrapes = range(0, WEEK + 1, STEP)
    inputs = [
        {
            "series": name + "{" + ",".join(f'{k}="{v}"' for k, v in labels.items()) + "}",
            "values": " ".join(str(cluster.value_at(name, labels, value, t)) for t in scrapes),
        }
        for name, labels, value in series
        if is_needed(name, labels, rules)
    ]
    fired = {
        "expr": 'group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1w]))',
        "eval_time": "1w",
        "exp_samples": [],
    }
    step = f"{STEP}m"
    test = {"interval": step, "input_series": inputs, "promql_expr_test": [fired]}
    json.dump({"rule_files": [sys.argv[1]], "evaluation_interval": step, "tests": [test]}, sys.stdout)


if __name__ == "__main__":
    main()
