"""faulty.py HARNESS DEFECT: `harness client` as an adapter, with a defect in its sends."""

import json
import subprocess
import sys
import time

harness, defect = sys.argv[1:]
pipe = subprocess.PIPE
client = subprocess.Popen([harness, "client"], stdin=pipe, stdout=pipe, text=True)
assert client.stdin and client.stdout
print(client.stdout.readline(), end="", flush=True)
sends = 0
for line in sys.stdin:
    command = json.loads(line)
    sends += command["op"] == "send"
    match defect if command["op"] == "send" and sends >= 3 else None:
        case "crash":
            raise RuntimeError("no leader")
        case "hang":
            print("waiting for a leader", file=sys.stderr, flush=True)
            time.sleep(600)
        case "nonsense":
            print("<b>INFO</b> connected", flush=True)
        case "fail":
            print(json.dumps({"error": {"message": "no leader"}}), flush=True)
        case "lose" if sends == 3:
            print(json.dumps({"results": [{} for _ in command["records"]]}), flush=True)
        case _:
            print(line, end="", file=client.stdin, flush=True)
            response = json.loads(client.stdout.readline())
            if defect == "shift":
                for record in response.get("results", []):
                    record["offset"] += 1
            print(json.dumps(response), flush=True)
