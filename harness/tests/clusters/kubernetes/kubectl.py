"""A stand-in for kubectl, the kubelet, an operator and a network plugin, for three pods.

A pod is a network namespace; its container is a process namespace with a real broker in it; a
NetworkPolicy becomes rules of iptables. It knows the calls of targets/kubernetes/pods.sh and
refuses all others. It runs inside the test's namespaces, in the folder that holds its state.

Files there change its manners: with `lenient`, policies spare established connections; with
`no-init`, the brokers of new pods are PID 1.
"""

import fcntl
import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

PODS = {f"my-cluster-pool-{id}": f"10.88.0.1{id}" for id in (1, 2, 3)}
CONTROLLER, REPLICATION, CLIENT = 9090, 9091, 9094
# A JVM needs longer; the harness has to see a broker gone before it is back.
RECREATED_AFTER = 3
# As tini does: passes SIGTERM on, and ends with its child.
INIT = '"$@" & trap \'kill $!; wait $!; exit $?\' TERM; wait $!'


def run(line, **more):
    subprocess.run(line.split(), check=True, text=True, **more)


def in_network(pod):
    return f"nsenter --net={pod}.net"


def first_process(pod):
    """PID 1 of the pod's container, if that runs."""
    try:
        pid = Path(f"{pod}.pid").read_text()
        return int(Path(f"/proc/{pid}/task/{pid}/children").read_text())
    except (OSError, ValueError):
        return None


def operate(harness):
    """Makes the pods, and each again when it was deleted. One that crashed stays in back-off."""
    run("ip link add pods up type bridge")
    run("ip address add 10.88.0.1/24 dev pods")
    for pod, ip in PODS.items():
        Path(f"{pod}.net").touch()
        run(f"unshare --net={pod}.net ip link set lo up")
        run(f"ip link add pod{pod[-1]} up master pods type veth peer name eth0 netns ./{pod}.net")
        run(f"{in_network(pod)} ip address add {ip}/24 dev eth0")
        run(f"{in_network(pod)} ip link set eth0 up")
    containers = {pod: start(harness, pod) for pod in PODS}
    while True:
        time.sleep(0.05)
        for pod, container in containers.items():
            deleted = Path(f"{pod}.deleted")
            if container.poll() is None or not deleted.exists():
                continue
            if time.time() > deleted.stat().st_mtime + RECREATED_AFTER:
                deleted.unlink()
                with open("exits", "a") as exits:
                    print(container.returncode, file=exits)
                containers[pod] = start(harness, pod)


def start(harness, pod):
    ip = PODS[pod]
    voters = ",".join(f"{name[-1]}@{at}:{CONTROLLER}" for name, at in PODS.items())
    flags = f"""broker --id={pod[-1]} --voters={voters} --data-dir={pod}.data
        --client-listen={ip}:{CLIENT} --replication-listen={ip}:{REPLICATION}
        --controller-listen={ip}:{CONTROLLER} --replica-lag-time-max-ms=2000"""
    init = [] if Path("no-init").exists() else ["sh", "-c", INIT, "init"]
    around = f"{in_network(pod)} unshare --pid --fork --mount-proc".split()
    with open(f"{pod}.log", "a") as log:
        words = [*around, *init, harness, *flags.split()]
        container = subprocess.Popen(words, stdout=log, stderr=log)
    Path(f"{pod}.pid").write_text(str(container.pid))
    return container


def selects(selector, pod):
    labels = {"statefulset.kubernetes.io/pod-name": pod}
    return selector.get("matchLabels", {}).items() <= labels.items() and all(
        (labels.get(term["key"]) in term["values"]) == {"In": True, "NotIn": False}[term["operator"]]
        for term in selector.get("matchExpressions", [])
    )


def allows(rule, peer, port):
    to, ports = rule.get("to"), rule.get("ports")
    return (not to or any(selects(one["podSelector"], peer) for one in to)) and (
        not ports or any((one["port"], one.get("protocol", "TCP")) == (port, "TCP") for one in ports)
    )


def enforce():
    """Egress alone: an operator's own policies let replication in, whatever others say."""
    policies = [json.loads(file.read_text())["spec"] for file in Path("policies").iterdir()]
    only_new = "--syn" if Path("lenient").exists() else ""
    for pod in PODS:
        own = [p for p in policies if "Egress" in p["policyTypes"] and selects(p["podSelector"], pod)]
        rules = [
            f"-A OUTPUT -d {ip} -p tcp --dport {port} {only_new} -j DROP\n"
            for peer, ip in PODS.items()
            for port in (CONTROLLER, REPLICATION, CLIENT)
            if own and not any(allows(rule, peer, port) for p in own for rule in p["egress"])
        ]
        run(f"{in_network(pod)} iptables-restore", input=f"*filter\n{''.join(rules)}COMMIT\n")


def set_policy(name, text):
    with open("lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if text:
            Path("policies", name).write_text(text)
        else:
            Path("policies", name).unlink(missing_ok=True)
        enforce()


def delete(pod, wait):
    try:
        if pid := first_process(pod):
            os.kill(pid, signal.SIGTERM)
    except ProcessLookupError:
        pass
    while wait and first_process(pod):
        time.sleep(0.02)
    Path(f"{pod}.deleted").touch()


match [word for word in sys.argv[1:] if word != "-i"]:
    case ["operate", harness]:
        operate(harness)
    case ["get", "pods", "-l", "strimzi.io/name=my-cluster-kafka", "--no-headers", "-o", _]:
        for name, ip in PODS.items():
            print(f"{name}   {ip}")
    case ["exec", pod, "-c", "kafka", "--", *command]:
        pid = first_process(pod) or sys.exit('container not found ("kafka")')
        code = subprocess.call(["nsenter", "-t", str(pid), "-n", "-p", "-m", *command])
        sys.exit(code if code >= 0 else 128 - code)
    case ["debug", pod, _, "--profile=netadmin", "--attach", "--", *command]:
        sys.exit(subprocess.call([*in_network(pod).split(), *command]))
    case ["delete", "pod", pod, flag]:
        delete(pod, wait=flag != "--wait=false")
    case ["apply", "-f", "-"]:
        text = sys.stdin.read()
        set_policy(json.loads(text)["metadata"]["name"], text)
    case ["delete", "networkpolicy", name, "--ignore-not-found"]:
        set_policy(name, None)
    case ["logs", pod, "-c", "kafka"]:
        print(Path(f"{pod}.log").read_text())
    case unknown:
        sys.exit(f"the stand-in does not know {unknown}")
