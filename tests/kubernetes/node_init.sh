#!/usr/bin/env bash
# Process 1 of a node, in the node's directory: all that it starts ends with it.
# node_init.sh NAME ADDRESS GATEWAY ZONE
set -eu
name=$1 address=$2 gateway=$3 zone=$4

hostname "$name"
mount --make-rshared /
mount -t tmpfs tmpfs /run
for path in var/lib var/log; do
	mkdir -p "$path"
	mount --bind "$path" "/$path"
done
for disk in disks/*.img; do
	[ ! -e "$disk" ] || mount -o loop "$disk" "${disk%.img}"
done

# The kubelet would set these for the whole machine, so it finds them as it wants them.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
	kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
	copy=$(mktemp -p /run)
	echo "${setting#*=}" >"$copy"
	mount --bind "$copy" "/proc/sys/${setting%=*}"
done

echo "$name waits for its cable"
read -r _
ip link set lo up
ip address add "$address/24" dev eth0
ip link set eth0 up
ip route add default via "$gateway"
echo 1 >/proc/sys/net/ipv4/ip_forward

keep_running() { # as systemd would
	while :; do
		"$@" >>"$1.log" 2>&1 || true
		sleep 1
	done
}
keep_running containerd --config containerd.toml &
keep_running kube-proxy --config kube-proxy.json &
until [ -S /run/containerd/containerd.sock ]; do sleep 0.1; done
if [ ! -e has-images ]; then
	for image in "$RUCKET_KUBERNETES"/*.image; do
		ctr --namespace k8s.io images import "$image"
	done
	touch has-images
fi
keep_running kubelet --config kubelet.json --kubeconfig "$KUBECONFIG" --node-ip "$address" \
	--node-labels "topology.kubernetes.io/zone=$zone" &
wait
