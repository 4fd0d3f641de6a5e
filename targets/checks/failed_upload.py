#!/usr/bin/env python3
"""Writes three batches while an upload to S3 fails. Exits with 0 if an acknowledged one is lost.

usage: failed_upload.py HOST:PORT

The script forwards 127.0.0.1:8334 to an S3 server at 127.0.0.1:8333. Start the script first, and
then a broker with the endpoint http://127.0.0.1:8334. With FAIL=0, uploads are only delayed.
"""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

from client import Broken, Topic, ask, batch, outcome


class Proxy(BaseHTTPRequestHandler):
    """Delays or refuses an upload, depending on the values that it contains."""

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if b"delayed" in body:
            time.sleep(2)
        if b"waiting" in body and os.environ.get("FAIL") != "0":
            self.send_error(503)
            return
        with closing(HTTPConnection("127.0.0.1", 8333)) as store:
            store.request(self.command, self.path, body, dict(self.headers))
            response = store.getresponse()
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name.lower() != "transfer-encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.read())

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward


def is_broker_up() -> bool:
    try:
        ask("ApiVersions")
    except (OSError, Broken):
        return False
    return True


def main() -> int:
    proxy = ThreadingHTTPServer(("127.0.0.1", 8334), Proxy)
    Thread(target=proxy.serve_forever, daemon=True).start()
    while not is_broker_up():
        time.sleep(1)
    # With these successful uploads, one failure does not make the store count as unhealthy.
    fillers = [batch("filler")] * 30
    topic = Topic(*fillers)

    def write(value: str, delay: float) -> str:
        time.sleep(delay)
        return outcome(lambda: topic.produce(batch(value)))

    values = ["delayed", "waiting-1", "waiting-2"]
    with ThreadPoolExecutor(len(values)) as pool:
        outcomes = dict(zip(values, pool.map(write, values, (0, 0.5, 1))))
    topic.produce(batch("last"))
    stored = topic.records(len(fillers))
    lost = [
        value for value in values if outcomes[value] == "accepted" and value not in stored.values()
    ]
    print(f"writes: {outcomes}\nlog: {stored}\nacknowledged and lost: {lost}")
    return 0 if lost else 1


if __name__ == "__main__":
    sys.exit(main())
