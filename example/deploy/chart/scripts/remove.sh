# Removes the members above $REPLICAS. It runs before Helm changes anything, so the ConfigMap still has the previous count.

# Other changes must not need a quorum, because they may be what repairs the cluster.
[ "$REPLICAS" -lt "$(cat /etc/connect/config/replicas)" ] || exit 0

# Repeat, because a pod may join during a removal.
while true; do
  members=$(connect member list --current)
  surplus=$(echo "$members" | awk -v last="$REPLICAS" 'NR > 1 && $1 > last { print $1 }')
  [ -n "$surplus" ] || exit 0
  # --force only skips the prompt. The leader still requires a quorum of the remaining members.
  connect member remove --force --timeout 1h $surplus
done
