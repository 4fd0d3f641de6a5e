"""Measures the launcher of `harness hunt --pods` with the results of many pods.

    cluster run python3 launcher_load.py RESULTS PODS PLANS

RESULTS is a copy of the --out of a hunt whose launcher was killed. Its recorded plans are repeated
under new seeds, until each of PODS pods has PLANS of them. `harness collect` then merges these,
and writes the index. No pod is started, so this leaves out the calls of kubectl.
"""

import itertools
import json
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

SEEDS_PER_POD = 1_000_000
JOB = "harness-hunt-load"


def entries(recorded: list[Any], pods: int, plans: int) -> Iterator[Any]:
    """Yields the lines of a launcher's journal, in the order in which pods would report."""
    reports = [message["hunt"] for message in recorded if "plan" in message.get("hunt", {})]
    preparations = [report for report in reports if report["plan"]["seed"] is None]
    drawn = itertools.cycle([report for report in reports if report not in preparations])

    def entry(index: int, message: Any) -> Any:
        return {"pod": f"pod-{index}", "index": index, "line": {"end": 0, "message": message}}

    for index, report in zip(range(pods), itertools.cycle(preparations)):
        yield entry(index, {"hunt": report})
    for number, index in itertools.product(range(plans), range(pods)):
        report = next(drawn)
        report["plan"]["seed"] = index * SEEDS_PER_POD + number
        for run in report["plan"]["runs"]:
            run["digest"]["seed"] = report["plan"]["seed"]
        yield entry(index, {"hunt": report})
    for index in range(pods):
        yield entry(index, {"exited": {"code": 0}})


def enlarge(out: Path, pods: int, plans: int) -> None:
    shutil.rmtree(out / "series")
    (folder,) = (out / ".jobs").iterdir()
    folder = folder.rename(folder.with_name(JOB))
    (folder / "namespace").write_text("lab/default")
    assignment = json.loads((folder / "assignment.json").read_text())
    assignment["hunt"] |= {"pods": pods, "first-seed": 0}
    (folder / "assignment.json").write_text(json.dumps(assignment))
    journal = folder / "messages.jsonl"
    recorded = [json.loads(line)["line"]["message"] for line in journal.read_text().splitlines()]
    with journal.open("w") as file:
        file.writelines(json.dumps(entry) + "\n" for entry in entries(recorded, pods, plans))


def main() -> None:
    results, pods, plans = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
    with tempfile.TemporaryDirectory() as temporary:
        out = Path(temporary, "results")
        shutil.copytree(results, out, symlinks=True)
        enlarge(out, pods, plans)
        command = ["harness", "collect", "--kubernetes=lab/default", f"--out={out}", "--json"]
        began = time.monotonic()
        summary = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout)
        seconds = time.monotonic() - began
        sizes = {name: (out / name).stat().st_size >> 20 for name in ["index.html", "junit.xml"]}
    assert summary["error"] is None and summary["runs"] >= pods * plans, summary
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    print(f"{summary['runs']} runs {summary['verdicts']}, findings: {len(summary['groups'])}")
    print(f"{seconds:.0f} s, {usage.ru_utime + usage.ru_stime:.0f} s of CPU time")
    print(f"{usage.ru_maxrss >> 10} MiB of memory; files in MiB: {sizes}")


if __name__ == "__main__":
    main()
