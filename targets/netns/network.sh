#!/bin/sh
# Creates or removes the network namespaces n1 to n3, at 10.77.0.1 to 10.77.0.3 on one bridge.
#
#   network.sh up|down
set -eu
case "${1-}" in
up)
  ip link add brokers type bridge
  ip address add 10.77.0.254/24 dev brokers
  ip link set brokers up
  for id in 1 2 3; do
    ip netns add "n$id"
    ip link add "broker$id" type veth peer name eth0 netns "n$id"
    ip link set "broker$id" master brokers up
    ip -n "n$id" address add "10.77.0.$id/24" dev eth0
    ip -n "n$id" link set eth0 up
    ip -n "n$id" link set lo up
  done
  ;;
down)
  for id in 1 2 3; do
    ip link delete "broker$id"
    ip netns delete "n$id"
  done
  ip link delete brokers
  ;;
*)
  echo "usage: $0 up|down" >&2
  exit 64
  ;;
esac
