#!/usr/bin/env python3
"""Compares pawlctl, under the name etcdctl, with the real etcdctl 3.7.

    compare.py BUILD_DIRECTORY ETCDCTL

Each program runs the rows of commands.txt against a pawld of its own, once for each output format.
The servers are the same program, so every difference comes from the clients.
"""
import base64
import collections
import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import select
import signal
import socket
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
BUILD, ETCDCTL = (pathlib.Path(path).resolve() for path in sys.argv[1:])
FORMATS = ("simple", "json")
TIMEOUT_S = 300
FUNCTIONS = """
id_of() { admin member list | awk -F ', ' -v url="$1" '$4 == url { print $1 }'; }
admin() { pawlctl --endpoints $URL --command-timeout 100s --dial-timeout 100s "$@"; }
post_json() { curl -sf "$URL/v3/$1" -d "$2"; }
cells() { sed 's/│/|/g' | grep '|'; }
retry() { until "$@"; do sleep 0.1; done; }
"""
# The masks keep the type of a JSON value, and the base of an ID.
MASKS = (
    (r"\b\d{17,20}\b|(?<=[\":] )\d{14,16}(?=[,}])|(?<=:)\d{14,16}\b", "DECIMAL"),
    (r" *\b(?!0000)[0-9a-f]{11,16}\b", " HEX"),
    (r"\b[\d.]+[µm]s\b|\b\d+\.\d+s\b", "TIME"),
    (r"[\d.]+ [kMG]B|\d+%", "SIZE"),
    (r'(remaining\(|"(?:ttl|hash|dbSize|dbSizeInUse|raft\w+)": )\d+', r"\1N"),
    (r'"(error|took)": "[^"]*"', r'"\1": TEXT'),
    (r"(version: 3\.7)\.\d+", r"\1"),
    (r" +alarm:", " alarm:"),  # Go's protobuf library varies this space on purpose
    (r" *\| *", "|"),
    (r"(false(?:, |\|))(?:\d+(?:, |\|)){3}", r"\1RAFT "),
    (r"(?m)(\$URL(?:, |\|))\d+(?=(, |\|)\d+\|?$)", r"\1HASH"),
)
# The forms in which the rows must try a flag, by its type in etcdctl's help.
EMPTY, ZERO = {"an empty value": "FLAG=( |$)"}, {"the value 0": "FLAG=0( |$)"}
FORMS = {
    "": {}, "string": EMPTY, "int": ZERO, "duration": ZERO,
    "strings": {**EMPTY, "a repetition": "FLAG=.* FLAG=", "a list": r"FLAG=\S+,\S",
                "an empty item": r"FLAG=\S+,( |$)", "a quoted item": "FLAG='\"",
                "a space in its list": r'FLAG="\S+, '},
}
ENDPOINT_PREFIXES = ("$URL", "$TLS", "$URL/", "localhost:", "[", ":", "unix:")

# `accepted` has the aspects that may differ; `entry` is their row in docs/reference/etcd-differences.md.
Row = collections.namedtuple("Row", "kind command accepted entry")


def variable_of(flag):
    return "ETCDCTL_" + flag.upper().replace("-", "_")


def read_table():
    rows = []
    for line in (HERE / "commands.txt").read_text().splitlines():
        if not line or line.startswith("#"):
            continue
        line, _, note = line.partition(" ## ")
        kind, command = line.strip().split(None, 1)
        aspects, _, entry = note.partition(": ")
        rows.append(Row(kind, command, set(aspects.split()), entry))
        if kind == "flag":
            flag, value, rest = re.match(r"etcdctl --([a-z-]+)=(\S*) (.*)", command).groups()
            rows.append(rows[-1]._replace(command=f"{variable_of(flag)}={value} etcdctl {rest}"))
        elif kind in ("fail", "hang"):
            dead = "etcdctl --endpoints=$DEAD --dial-timeout=100ms --command-timeout=300ms "
            rows.append(rows[-1]._replace(command=command.replace("etcdctl ", dead)))
            if kind == "hang":
                rows[-1] = Row("dead", command.replace("etcdctl ", "$LIMIT " + dead),
                               {"status", "stderr"}, "no reachable endpoint")
    return rows


def decode_keys(value):
    """Decodes the key of a JSON object, so that the lease ID in a lock's key can be masked."""
    if "key" in value:
        value["key"] = base64.b64decode(value["key"]).decode("latin-1")
    if "members" in value:  # they are sorted by their random IDs
        value["members"].sort(key=lambda member: member.get("name", ""))
    return value


class Session:
    """One program with one output format, its directory and its servers."""

    def __init__(self, stack, program, output_format):
        self.stack, self.format = stack, output_format
        self.directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (self.directory / "etcdctl").symlink_to(program)
        self.urls = {}
        for name in "URL TLS PEER URL2 PEER2 DEAD".split():
            # The bound socket reserves the port, but lets pawld listen on it.
            reserved = stack.enter_context(socket.socket())
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved.bind(("127.0.0.1", 0))
            scheme = "https" if name == "TLS" else "http"
            self.urls[name] = f"{scheme}://127.0.0.1:{reserved.getsockname()[1]}"
        self.env = {"PATH": f"{self.directory}:{BUILD}:{os.environ['PATH']}", **self.urls}
        self.env["LIMIT"] = "timeout 0.6" if program == ETCDCTL else ""

    def start(self, command):
        process = subprocess.Popen(
            ["bash", "-o", "pipefail", "-c", FUNCTIONS + command], cwd=self.directory, env=self.env,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
            start_new_session=True, encoding="utf-8", errors="backslashreplace")
        self.stack.callback(self.stop, process)
        return process

    @staticmethod
    def stop(process):
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def must(self, command):
        process = self.start(command)
        out, err = process.communicate(timeout=TIMEOUT_S)
        assert process.returncode == 0, f"{command}: {err}"
        return out

    def mask(self, text):
        lines = text.split("\n")
        for i, line in enumerate(lines):
            if line.startswith(('{"', '[{"')):
                lines[i] = json.dumps(json.loads(line, object_hook=decode_keys), sort_keys=True)
        text = "\n".join(lines)
        for name, url in self.urls.items():
            text = text.replace(url.split("//")[1], "$" + name)
        text = re.sub(r'(?<=INITIAL_CLUSTER=")[^"]*', lambda m: ",".join(sorted(m[0].split(","))), text)
        for pattern, replacement in MASKS:
            text = re.sub(pattern, replacement, text)
        return text

    def keys(self):
        out = self.must("admin --endpoints $TLS --cacert ca.crt --cert root.crt --key root.key "
                        "get '' --prefix -w json")
        return [self.mask(json.dumps({"key": kv["key"], "value": kv.get("value"), "leased": "lease" in kv}))
                for kv in json.loads(out).get("kvs", [])]

    def with_defaults(self, command):
        defaults = {"endpoints": "$URL", "write-out": self.format,
                    "dial-timeout": "100s", "command-timeout": "100s"}
        # etcdctl rejects a flag if its variable is set too.
        flags = [f"--{flag}={value}" for flag, value in defaults.items()
                 if f"--{flag}" not in command and variable_of(flag) not in command]
        return command.replace("etcdctl ", " ".join(["etcdctl", *flags, ""]))

    def run(self, row):
        """Returns the aspects to compare, or None if the row only prepares others."""
        if row.kind == "setup":
            self.must(row.command)
            return None
        if row.kind == "serve":
            self.start(f"exec {row.command} >>servers.log 2>&1")
            return None
        keys = []
        process = self.start(("exec " if row.kind == "hold" else "") + self.with_defaults(row.command))
        if row.kind == "hold":
            assert select.select([process.stdout], [], [], TIMEOUT_S)[0], row.command
            keys = self.keys()
            process.terminate()
        try:
            out, err = process.communicate(timeout=TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self.stop(process)
            out, err = f"timed out in {self.directory}", ""  # differs from any other output
        return {"status": process.returncode, "stdout": self.mask(out), "stderr": bool(err),
                "keys": keys + self.keys(), "errors": err}


def run_table(rows, program, output_format):
    with contextlib.ExitStack() as stack:
        session = Session(stack, program, output_format)
        return [session.run(row) for row in rows]


def help_of(*words):
    return subprocess.check_output([ETCDCTL, *words], stderr=subprocess.STDOUT, text=True)


def flags_in(text):
    """Returns the type of each flag, which is empty for a switch."""
    return dict(re.findall(r"(?m)^  (?:-\w,|   ) --(?!help )([a-z-]+) ?(\w*)", text))


def subcommands(*words):
    """Yields each subcommand in etcdctl's help, with its flags."""
    text = help_of(*words, "--help")
    lists = "".join(re.findall(r"(?m)^[A-Z].* [Cc]ommands:?\n((?:  .*\n)+)", text))
    for name in re.findall(r"(?m)^  (\S+)", lists):
        yield from subcommands(*words, name)
    if not lists:
        yield " ".join(words), flags_in(text)


def check_forms(name, flags, rows):
    for flag, flag_type in flags.items():
        for form, pattern in FORMS[flag_type].items():
            if not any(re.search(pattern.replace("FLAG", f"--{flag}"), row.command) for row in rows):
                yield f"{name} --{flag} has no row with {form}"


def check_coverage(rows):
    found, global_flags = dict(subcommands()), flags_in(help_of("options"))
    assert "prefix" in found["role grant-permission"] and "endpoints" in global_flags
    for name, flags in found.items():
        own = [row for row in rows if f"etcdctl {name} " in row.command + " "]
        kinds = {row.kind for row in own}
        if "local" in kinds:
            continue
        if not kinds & {"fail", "hang"} or not kinds & {"ok", "hold"}:
            yield f"{name} needs a row that succeeds, and one of the kind fail"
        for flag in flags:
            if not any(re.search(f"--{flag}( |=|$)", row.command) for row in own):
                yield f"{name} has no row with --{flag}"
        yield from check_forms(name, flags, own)
    yield from check_forms("etcdctl", global_flags, rows)
    for prefix in ENDPOINT_PREFIXES:
        if not any(f"--endpoints={prefix}" in row.command for row in rows):
            yield f"no row has an endpoint that begins with {prefix}"
    for flag in global_flags:
        if not any(row.command.startswith(variable_of(flag) + "=") for row in rows):
            yield f"--{flag} has no row of the kind flag"


def check_guide(rows):
    guide = (HERE / "../../../docs/reference/etcd-differences.md").read_text()
    section = guide.partition("## pawlctl as etcdctl\n")[2].partition("\n#")[0]
    documented = set(re.findall(r"(?m)^\| ([^|]+) \|", section))
    for entry in documented ^ {row.entry for row in rows if row.accepted}:
        yield f"only one of commands.txt and docs/reference/etcd-differences.md has the difference '{entry}'"


def check_results(rows, results):
    unused = collections.defaultdict(set)
    for row in rows:
        unused[row.entry] |= row.accepted
    for output_format, (reals, owns) in results.items():
        for row, real, own in zip(rows, reals, owns):
            if real is None:
                continue
            different = {a for a in ("status", "stdout", "stderr", "keys") if real[a] != own[a]}
            if output_format == "json" and "json" in row.accepted and "stdout" in different:
                different ^= {"stdout", "json"}
            unused[row.entry] -= different
            report = [f"    {a}: etcdctl {real[a]!r}\n    {a}: pawlctl {own[a]!r}"
                      for a in sorted(different - row.accepted)]
            if row.kind == "ok" and real["status"] != 0:
                report.append("    etcdctl has failed")
            if row.kind == "dead" and (real["status"] != 124 or own["status"] == 0):
                report.append("    etcdctl must wait, and pawlctl must fail")
            if report:
                report += ["    " + r["errors"].strip()[-150:] for r in (real, own) if r["errors"]]
                yield "\n".join([f"({output_format}) {row.command}", *report])
    for entry, aspects in unused.items():
        if aspects:
            yield f"'{entry}' accepts differences that do not occur: {sorted(aspects)}"


def main():
    rows = read_table()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        futures = {f: [pool.submit(run_table, rows, program, f) for program in (ETCDCTL, BUILD / "pawlctl")]
                   for f in FORMATS}
    results = {f: [future.result() for future in pair] for f, pair in futures.items()}
    differences = list(check_results(rows, results))
    failures = [*differences, *check_coverage(rows), *check_guide(rows)]
    for failure in failures:
        print("not ok", failure)
    n = sum(result is not None for result in results["simple"][0])
    print(f"{n} command lines in {len(FORMATS)} formats; "
          f"{sum(bool(row.accepted) for row in rows)} of them with accepted differences")
    print(f"{n * len(FORMATS) - len(differences)} passed, {len(failures)} failed")
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main())
