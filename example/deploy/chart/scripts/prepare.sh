# A removed member can be added again only with an empty data directory, but its volume outlives its pod.

[ -d "$CONNECT_NODE_DATA" ] || exit 0

# Only the leader can confirm a removal. If there is none, the quorum may depend on this node, so start it.
members=$(connect member list --current --timeout 10s) || exit 0
if echo "$members" | grep -q "^$CONNECT_NODE_ID "; then
  exit 0
fi

echo "node $CONNECT_NODE_ID is not a member; moving its data to /data/removed"
rm -rf /data/removed
mkdir -p "$CONNECT_NODE_DATA/wal"
connect empty "$CONNECT_NODE_DATA" --to /data/removed
