"""The sixteen shards of an Indexed Job as processes on one folder, against the undivided series.

SIZE holds other flags for the size of a run, where there is less time.
"""

import os
from concurrent.futures import ThreadPoolExecutor

from common import SHORT, browser, fresh, index, run

series = ["harness", "--runtime=sim", "--nemesis=kill,pause", "--seed=1", "--seeds=1000", "--fail-on=none"]
size = os.environ.get("SIZE", "").split() or SHORT
volume, whole = fresh("cluster/volume"), fresh("cluster/whole")

with ThreadPoolExecutor(os.cpu_count()) as pool:
    jobs = [pool.submit(run, *series, f"--out={whole}", *size)]
    for pod in range(16):
        shard = [*series, "--shard=auto/16", f"--out={volume}", *size]
        jobs.append(pool.submit(run, *shard, JOB_COMPLETION_INDEX=str(pod)))
    for job in jobs:
        job.result()

print(run("harness", "index", volume, "--fail-on=invalid,stalled,infrastructure,unknown").stdout, end="")
together, alone = index(volume), index(whole)
for field in ["runs", "fingerprint", "setups", "failures", "missing"]:
    assert together[field] == alone[field], field
assert together["runs"] == 1000
print("the undivided series has the same:", alone["fingerprint"])
browser("picture", volume / "index.html", "cluster")
browser("filter", volume / "index.html", "seed 777")
