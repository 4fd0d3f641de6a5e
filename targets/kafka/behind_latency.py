#!/usr/bin/env python3
"""Runs the harness on Apache Kafka, whose responses to clients all arrive late.

    KAFKA_HOME=FOLDER behind_latency.py MILLISECONDS HARNESS [ARGUMENT...]
    KAFKA_HOME=/opt/kafka behind_latency.py 300 target/debug/harness conform

Each broker of kraft.toml gets a proxy on its client port, in the runtime `namespaces`. Links between
brokers stay fast. The exit code is the harness's.
"""

import asyncio
import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

SCRIPT = Path(__file__).resolve()
AS_BROKER = "--as-broker"
CLIENT_PORT = 9092
HIDDEN_PORT = 19092


async def forward(source: asyncio.StreamReader, sink: asyncio.StreamWriter, delay: float) -> None:
    """Delays every byte by the same time, so that pipelined requests overlap as on a long link."""
    in_flight: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(maxsize=256)

    async def receive() -> None:
        with contextlib.suppress(OSError):
            while data := await source.read(1 << 18):
                await in_flight.put((time.monotonic() + delay, data))
        await in_flight.put((0, b""))

    receiving = asyncio.create_task(receive())
    with contextlib.suppress(OSError):
        while True:
            due, data = await in_flight.get()
            if not data:
                break
            await asyncio.sleep(due - time.monotonic())
            sink.write(data)
            await sink.drain()
    receiving.cancel()
    sink.close()


async def run_proxy(delay: float, broker_pid: int) -> None:
    connections: set[object] = set()

    async def serve(requests: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        # The event loop keeps only weak references to its tasks.
        connections.add(asyncio.current_task())
        try:
            responses, to_broker = await asyncio.open_connection("127.0.0.1", HIDDEN_PORT)
            await asyncio.gather(
                forward(requests, to_broker, 0), forward(responses, to_client, delay)
            )
        except OSError:
            to_client.close()
        finally:
            connections.discard(asyncio.current_task())

    await asyncio.start_server(serve, "0.0.0.0", CLIENT_PORT)
    while os.getppid() == broker_pid:
        await asyncio.sleep(0.1)
    os._exit(0)


def become_broker(milliseconds: str, command: list[str]) -> None:
    """The broker keeps this process id, so that it gets the harness's signals."""
    broker_pid = os.getpid()
    if os.fork() == 0:
        asyncio.run(run_proxy(int(milliseconds) / 1000, broker_pid))
    os.execvp(command[0], command)


def target_file(milliseconds: str) -> str:
    text = (SCRIPT.parent / "kraft.toml").read_text()
    wrapper = json.dumps([sys.executable, str(SCRIPT), AS_BROKER, milliseconds]).removesuffix("]")
    replacements = {
        "entrypoint = [": f"entrypoint = {wrapper}, ",
        f"CLIENT://0.0.0.0:{CLIENT_PORT}": f"CLIENT://127.0.0.1:{HIDDEN_PORT}",
    }
    for old, new in replacements.items():
        if old not in text:
            sys.exit(f"kraft.toml no longer has `{old}`, so {SCRIPT.name} must be adapted")
        text = text.replace(old, new)
    return text


def main(words: list[str]) -> int:
    if words[:1] == [AS_BROKER]:
        become_broker(words[1], words[2:])
    if len(words) < 2 or not words[0].isdigit() or "KAFKA_HOME" not in os.environ:
        sys.exit(__doc__)
    milliseconds, *harness = words
    with tempfile.TemporaryDirectory() as folder:
        target = Path(folder) / "behind-latency.toml"
        target.write_text(target_file(milliseconds))
        return subprocess.call([*harness, f"--target={target}", "--runtime=namespaces"])


sys.exit(main(sys.argv[1:]))
