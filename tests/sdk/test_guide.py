"""The programs of docs/develop/locks.md and of README.md, as they are written there."""

import re
import subprocess

import pytest
from cluster import WAIT_TIMEOUT_S, TOP, clean_environment, example, until
from driver import DIRECTORY, NAMES

LINES_MAX = {"python": 6, "go": 15, "java": 15, "node": 6}  # without imports and empty lines


def command_for(language, text, directory):
    names = {"python": "job.py", "go": "job.go", "java": "Report.java", "node": "job.mts"}
    source = directory / names[language]
    source.write_text(text)
    if language == "node":
        (directory / "node_modules").symlink_to(DIRECTORY / "node/node_modules")
        return ["node", source]
    if language == "python":
        return [DIRECTORY / "python/venv/bin/python", source]
    if language == "java":
        return ["java", "-cp", f"{DIRECTORY}/java/classes:{DIRECTORY}/java/lib/*", source]
    subprocess.run(["go", "build", "-o", directory / "job", source], cwd=TOP / "client/go", check=True)
    return [directory / "job"]


@pytest.mark.parametrize("language", [name for name in NAMES if name == "python"])
def test_program_of_readme_writes_once_and_ends(language, cluster, tmp_path):
    subprocess.run(
        command_for(language, example("README.md", language), tmp_path),
        env=clean_environment() | {"PAWLCTL_ENDPOINTS": cluster.endpoints},
        timeout=WAIT_TIMEOUT_S,
        check=True,
    )
    assert re.fullmatch(r"by \d+", cluster.get("reports/today"))
    assert not cluster.queue("report")


@pytest.mark.parametrize("language", [name for name in NAMES if name in LINES_MAX])
def test_job_of_the_guide_writes_until_its_lock_is_broken(language, cluster, stack, tmp_path):
    text = example("docs/develop/locks.md", "ts" if language == "node" else language)
    code = re.sub(r"(?ms)^import \(.*?^\)|^(import|package) [^\n]*", "", text)
    assert len([line for line in code.split("\n") if line]) <= LINES_MAX[language]
    cluster.ctl("guard", "add", "reports/", "report")
    job = subprocess.Popen(
        command_for(language, text, tmp_path),
        env=clean_environment() | {"PAWLCTL_ENDPOINTS": cluster.endpoints},
    )
    stack.callback(job.kill)
    assert until(lambda: cluster.get("reports/today")) == f"by {cluster.queue('report')[0]}"
    cluster.ctl("lock-break", "report", "--reason", "enough")
    job.wait(WAIT_TIMEOUT_S)


@pytest.mark.parametrize("language", [name for name in NAMES if name == "python"])
def test_job_under_pawlctl_writes_with_its_token(language, cluster, tmp_path):
    text = example("docs/develop/locks.md", language, "## Writing with a given token")
    cluster.ctl("guard", "add", "reports/", "report")
    start = f"import os, pawl\nclient = pawl.connect('{cluster.endpoints}')\n"
    job = command_for(language, start + text, tmp_path)
    done = cluster.run("lock", "report", "--", *job)
    assert done.returncode == 0, done.stderr
    assert cluster.get("reports/today") == "done"
