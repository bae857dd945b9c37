# Removes the members above $REPLICAS. It runs before anything is changed, so the ConfigMap belongs to the previous revision.

previous=/etc/connect/config
[ -f $previous/replicas ] || exit 0 # the first sync of Argo CD
previous_replicas=$(cat $previous/replicas)
previous_revision=$(cat $previous/revision)

# The previous cluster file may be the reason for a rollback.
export CONNECT_CONFIG="$(mktemp)"
trap 'rm "$CONNECT_CONFIG"' EXIT
printf '%s\n' "$CLUSTER_FILE" >"$CONNECT_CONFIG"

if [ "$REPLICAS" -gt "$previous_replicas" ]; then
  # Exit code 2 means an invalid configuration, with which no new member could start.
  connect member list || [ $? -ne 2 ]
fi

if [ "$REPLICAS" -ge "$previous_replicas" ]; then
  # Other changes must not need a quorum, because they may be what repairs the cluster.
  cancel_removals || true
  exit 0
fi

# Unreachable nodes may still be serving, for example with other TLS settings. Only podGuard, which this key holds, can detect that.
grep -qsx true $previous/scaleGuard || connect member list

reports_surplus() { [ -n "$(surplus "$(connect member list)")" ]; }

# A rollback runs the hook of an earlier revision. It needs no quorum, unless a node reports members to remove.
if [ "$REVISION" -ge "$previous_revision" ] || reports_surplus; then
  remove_surplus
fi

# podGuard accepts the new count once the probes have found that the surplus pods do not serve. One may join meanwhile.
while sleep "$PROBE_SECONDS" && reports_surplus; do
  remove_surplus
done
