"""What the parts of ci/check share."""

import json
import os
import shutil
import subprocess
from pathlib import Path

WORK = Path(os.environ["WORK"])
# Reports are checked here and not the broker, so runs are just large enough to count for a bound.
SHORT = ["--time=28", "--messages=1000", "--partitions=1", "--producers=1", "--consumers=1", "--batch=20"]


def fresh(name):
    shutil.rmtree(WORK / name, ignore_errors=True)
    (WORK / name).mkdir(parents=True)
    return WORK / name


def run(*words, codes=(0,), **variables):
    done = subprocess.run(list(map(str, words)), env=os.environ | variables, capture_output=True, text=True)
    assert done.returncode in codes, f"{words}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done


def index(folder, *flags):
    return json.loads(run("harness", "index", folder, "--json", *flags, codes=range(6)).stdout)


def judge(folder, *flags):
    """Gives a folder with a history that has violations its verdict and its report."""
    verdict = run("checker", "check", folder, "--json", codes=[1]).stdout
    (folder / "verdict.json").write_text(verdict)
    run("checker", "report", folder, *flags)
    return json.loads(verdict)


def browser(check, *arguments):
    subprocess.run(["node", Path(__file__).with_name("browser.cjs"), check, *map(str, arguments)], check=True)


def some_send(history, share):
    """An acknowledged send so far into a history, read without the checker, as JSON."""
    with history.open("rb") as lines:
        lines.seek(int(history.stat().st_size * share))
        lines.readline()
        op = next(op for op in map(json.loads, lines) if (op["type"], op["f"]) == ("ok", "send"))
    _, key, (offset, value) = op["value"][-1]
    return json.dumps(op | {"key": str(key), "offset": offset, "value": value})
