#!/bin/sh
# Creates or removes the network namespaces n1 to n3, at 10.77.0.1 to 10.77.0.3 on one bridge.
#
#   network.sh up|down
set -eu
case "${1-}" in
up)
  # The bridge has a namespace of its own, because Docker makes the host drop what it would forward.
  ip netns add switch
  ip -n switch link add name switch up type bridge
  ip link add brokers type veth peer name host netns switch
  ip -n switch link set host master switch up
  ip address add 10.77.0.254/24 dev brokers
  ip link set brokers up
  for id in 1 2 3; do
    ip netns add "n$id"
    ip -n switch link add "broker$id" type veth peer name eth0 netns "n$id"
    ip -n switch link set "broker$id" master switch up
    ip -n "n$id" address add "10.77.0.$id/24" dev eth0
    ip -n "n$id" link set eth0 up
    ip -n "n$id" link set lo up
  done
  ;;
down)
  for id in 1 2 3; do
    ip netns delete "n$id"
  done
  ip link delete brokers
  ip netns delete switch
  ;;
*)
  echo "usage: $0 up|down" >&2
  exit 64
  ;;
esac
