#!/usr/bin/env bash
# Restores a backup into the volumes of a release that has maintenance=true and backup.enabled=true, in kubectl's current namespace.
# The backup pod, which has the credentials or the volume, writes one data directory at a time to its /tmp.
# After a failure, repeat the command before you leave maintenance mode.
set -euo pipefail

fail() {
	echo "$1" >&2
	exit 2
}

(($# >= 2)) || fail "usage: restore.sh RELEASE BACKUP [flags of connect restore, such as --until]"
release=$1
shift
backup=deployment/$release-backup

for workload in "statefulset/$release" "$backup"; do
	[[ $(kubectl get "$workload" -o 'jsonpath={.spec.template.metadata.labels.connect/maintenance}') ]] ||
		fail "first set maintenance=true and backup.enabled=true"
done
replicas=$(kubectl get "statefulset/$release" -o 'jsonpath={.spec.replicas}')
initial=$(kubectl get "configmap/$release" -o 'jsonpath={.data.cluster\.toml}' | grep -c '^join = false')
((replicas >= initial)) || fail "first set replicas=$initial, because a restore needs all initial members"

# A rolling update would be slow, and would stop at an unready pod.
kubectl delete pods --wait=false --ignore-not-found \
	-l "app.kubernetes.io/name=connect,app.kubernetes.io/instance=$release,app.kubernetes.io/component=node,!connect/maintenance"
kubectl rollout status "statefulset/$release"
kubectl rollout status "$backup"

generation=
for ((id = 1; id <= initial; id++)); do
	kubectl exec "$backup" -- rm -rf /tmp/restored
	kubectl exec "$backup" -- connect restore "$@" --id $id --data /tmp/restored
	current=$(kubectl exec "$backup" -- sha256sum /tmp/restored/generation)
	[[ ${generation:=$current} == "$current" ]] || fail "the backup is still being written; stop its writer, or add --until"
	kubectl exec "$backup" -- tar -cf - -C /tmp restored |
		kubectl exec -i "$release-$id" -- sh -ec 'rm -rf /data/restored; tar -xf - -C /data'

	# A broken connection can truncate the archive without an error.
	checksums='cd "$0"; find restored -type f -exec sha256sum {} + | sort'
	sent=$(kubectl exec "$backup" -- sh -ec "$checksums" /tmp)
	received=$(kubectl exec "$release-$id" -- sh -ec "$checksums" /data)
	[[ $sent && $sent == "$received" ]] || fail "the copy in $release-$id is incomplete; repeat the command"
done

# No data is replaced until every copy is complete. The other members start empty, and join.
# The directory wal may be a mount point, so its files move one by one.
for ((id = 1; id <= replicas; id++)); do
	kubectl exec "$release-$id" -- sh -ec "
		mkdir -p /data/node/wal
		connect empty /data/node
		if [ $id -le $initial ]; then
			mv /data/restored/wal/* /data/node/wal/
			rmdir /data/restored/wal
			mv /data/restored/* /data/node/
			rmdir /data/restored
		fi
		sync -f /data /data/node/wal"
done
echo "Restored. The members keep their previous data until you delete it."
echo "Next, set maintenance=false and a new backup.url. Effects and WhileLeader stay paused until you run connect effects resume."
