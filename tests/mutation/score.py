"""Measures which mutants the unit tests detect, and lists the others. See README.md."""

import argparse
import os
import random
import re
import shutil
import subprocess
import sys
import time
import tomllib
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from instrument import instrument
from runner import BUILD, HITS_BYTES, Runner, Verdict, digest, find_cases

WORK = Path("build/mutation")
TREE = WORK / "tree"
PRODUCT = ("client", "proto", "raft", "server")
ASSERTIONS = "raft/check.c"  # This file only checks invariants.
PROGRESS_INTERVAL_S = 10
# As in `make check-asan`, an uninitialised variable holds a pattern that no test expects.
CFLAGS = "-O1 -fPIE -w -ftrivial-auto-var-init=pattern"


def git(*arguments):
    result = subprocess.run(["git", *arguments], stdout=subprocess.PIPE, text=True, check=False)
    if result.returncode != 0:
        sys.exit(f"mutation-score: git {arguments[0]} has failed")
    return result.stdout


def read_groups():
    """Return the files of each group."""
    groups = tomllib.loads(Path("tests/mutation/groups.toml").read_text())
    return {
        name: {str(path) for pattern in patterns for path in Path().glob(pattern)} - {ASSERTIONS}
        for name, patterns in groups.items()
    }


def changed_lines(commit):
    """Return the numbers of the lines of each C file that are new since the commit."""
    patterns = [f"{folder}/*.c" for folder in PRODUCT]
    lines = {}
    flags = ["--unified=0", "--no-prefix", "--diff-filter=d", "--merge-base"]
    diff = git("diff", *flags, commit, "--", *patterns)
    for line in diff.splitlines():
        if line.startswith("+++ "):
            numbers = lines.setdefault(line.removeprefix("+++ "), set())
        elif hunk := re.match(r"@@ \S+ \+(\d+)(?:,(\d+))?", line):
            numbers.update(range(int(hunk[1]), int(hunk[1]) + int(hunk[2] or 1)))
    for file in git("ls-files", "--others", "--exclude-standard", "--", *patterns).splitlines():
        lines[file] = set(range(1, Path(file).read_bytes().count(b"\n") + 1))
    return lines


def copy_tree(files_to_mutate):
    """Update TREE, and return its mutants and a digest of its product.

    A file that has not changed keeps its time, so that make does not compile it again.
    """
    listed = git("ls-files", "--cached", "--others", "--exclude-standard").splitlines()
    files = sorted(file for file in set(listed) if Path(file).is_file())
    mutants, product = [], b""
    for file in files:
        data, copy = Path(file).read_bytes(), TREE / file
        if file in files_to_mutate:
            data = instrument(file, data, mutants)
        if file.startswith(PRODUCT) and file.endswith((".c", ".h", ".proto")):
            product += data
        if not copy.exists() or copy.read_bytes() != data:
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(data)
            shutil.copymode(file, copy)
    for folder in (*PRODUCT, "tests"):
        for copy in TREE.glob(f"{folder}/**/*.[ch]"):
            if not copy.relative_to(TREE).exists():
                copy.unlink()
    assert len(mutants) < HITS_BYTES
    return mutants, digest(product)


def build(targets, jobs):
    n_jobs = min(jobs, os.cpu_count())
    make = ["make", "-C", TREE, f"-j{n_jobs}", "LTO=", f"CFLAGS={CFLAGS}", *targets]
    log = WORK / "build.log"
    print(f"building in {TREE}; see {log}", file=sys.stderr)
    # The variables of an outer make, such as B, must not apply to this build.
    variables = {name: value for name, value in os.environ.items() if name != "MAKEFLAGS"}
    with log.open("w") as output:
        result = subprocess.run(make, env=variables, stdout=output, stderr=output, check=False)
    if result.returncode != 0:
        sys.exit(f"{log.read_text()[-3000:]}\nmutation-score: the build has failed")


def run_all(title, runner, function, items, jobs):
    """Yield each item with its result, as soon as that is known, and print the progress."""
    pool, printed_at = ThreadPoolExecutor(jobs), time.monotonic()
    try:
        futures = {pool.submit(function, item): item for item in items}
        for n_done, future in enumerate(as_completed(futures), 1):
            yield futures[future], future.result()
            if n_done == len(items) or time.monotonic() - printed_at >= PROGRESS_INTERVAL_S:
                printed_at = time.monotonic()
                print(f"{title}: {n_done} of {len(items)}", file=sys.stderr)
    except KeyboardInterrupt:
        names = "".join(f"\n  {case}" for case in runner.interrupt())
        print(f"\nwaiting for the running tests to end:{names}", file=sys.stderr)
        raise
    finally:
        pool.shutdown(cancel_futures=True)


def parse_arguments(groups):
    parser = argparse.ArgumentParser(prog="mutation-score", description=__doc__)
    parser.add_argument("--group", nargs="*", default=[], choices=[*groups, "all"])
    parser.add_argument("--files", nargs="*", default=[], type=os.path.relpath)
    parser.add_argument("--since", metavar="COMMIT", help="only lines that have changed since")
    parser.add_argument("--tests", nargs="*", metavar="DIR", help="folders of tests/ to run")
    parser.add_argument("--check", action="store_true", help="only compile all mutants")
    parser.add_argument("--count", type=int, help="the size of a random sample of each group")
    parser.add_argument("--seed", type=int, help="selects the sample")
    parser.add_argument("--unreached", action="store_true", help="only list unreached mutants")
    parser.add_argument("--jobs", type=int, default=2 * os.cpu_count())
    options = parser.parse_args()
    if not (options.group or options.files or options.since or options.check):
        parser.error(f"set SINCE=COMMIT, FILES, or GROUP to all or some of: {' '.join(groups)}")
    if options.count is not None and options.seed is None:
        parser.error("COUNT needs a SEED, so that the same command draws the same sample")
    for file in options.files:
        if not (file.startswith(PRODUCT) and file.endswith(".c") and Path(file).is_file()):
            parser.error(f"{file} is not a C file of the product")
    return options


def draw(name, mutants, options):
    if options.count is None:
        return mutants
    generator = random.Random(f"{options.seed} {name}")
    return generator.sample(mutants, min(options.count, len(mutants)))


def print_report(samples, verdicts, reached):
    """Print the survivors, in a form that editors understand, and the score of each sample."""
    results = {m: v.value if m.id in reached else "unreached" for m, v in verdicts.items()}
    lines = [
        f"{mutant}{'' if results[mutant] == 'survived' else f'  [{results[mutant]}]'}\n"
        for mutant in sorted(results, key=lambda m: (m.file, m.lines.start, m.id))
        if results[mutant] != "killed"
    ]
    (WORK / "survivors.txt").write_text("".join(lines))
    columns = ("killed", "survived", "unreached", "undecided")
    print(f"\n{''.join(lines)}\n{'':12}   mutants", *(f"{column:>9}" for column in columns))
    for name, mutants in samples.items():
        counts = Counter(results[mutant] for mutant in mutants)
        print(f"{name:12}{len(mutants):10}", *(f"{counts[column]:9}" for column in columns))
    if Verdict.UNDECIDED in verdicts.values():
        print("\nrun the same command again to try the undecided mutants again")


def check_instrumenter(jobs: int) -> None:
    """Exit with the compiler's errors if some file of the product is invalid once instrumented."""
    files = {str(path) for folder in PRODUCT for path in Path(folder).rglob("*.c")}
    mutants, _ = copy_tree(files)
    build(["check-syntax"], jobs)
    print(f"{len(mutants)} mutants of {len(files)} files compile")


def main():
    groups = read_groups()
    options = parse_arguments(groups)
    if options.check:
        check_instrumenter(options.jobs)
        return
    changed = changed_lines(options.since) if options.since else None
    selection = {name: groups[name] for name in groups if {name, "all"} & set(options.group)}
    if options.files or not selection:
        selection["files"] = set(options.files or changed)
    files = set().union(*selection.values())
    if not files:
        print(f"no C file of the product has changed since {options.since}")
        return

    # All groups are always instrumented, so that runs on different ones share their results.
    mutants, product = copy_tree(files.union(*groups.values()))
    if changed is not None:
        mutants = [m for m in mutants if not changed.get(m.file, set()).isdisjoint(m.lines)]
    samples = {
        name: draw(name, [mutant for mutant in mutants if mutant.file in members], options)
        for name, members in selection.items()
    }
    folders = {"raft", "server", "sim"} | {file.split("/")[0] for file in files}
    cases = find_cases(TREE, options.tests or sorted(folders))
    if not cases:
        sys.exit(f"mutation-score: tests/ has no unit tests in {' '.join(options.tests)}")
    build(sorted({f"{BUILD}/{case.program}" for case in cases}), options.jobs)

    runner = Runner(TREE, WORK / "results" / product)
    recorded = run_all("recording tests", runner, runner.record, cases, options.jobs)
    if errors := [error for _, error in recorded if error]:
        sys.exit("\n".join(errors))
    reached = set().union(*(case.hits for case in cases))
    if options.unreached:
        samples = {name: [m for m in ms if m.id not in reached] for name, ms in samples.items()}

    drawn = list(dict.fromkeys(mutant for sample in samples.values() for mutant in sample))
    judged = run_all(
        "testing mutants", runner, lambda mutant: runner.judge(mutant, cases), drawn, options.jobs
    )
    print_report(samples, dict(judged), reached)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("mutation-score: interrupted; run the same command to resume")
