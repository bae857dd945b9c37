"""Adds to a counter through a client that is given several addresses: see failover_test.go, which also explains the arguments."""
import logging
import sys
import time

import redis

logging.disable()
client, task, key, *addresses = sys.argv[1:]
nodes = [(host, int(port)) for host, port in (a.split(":") for a in addresses)]
if client == "redis-py Sentinel":
    db = redis.Sentinel(nodes).master_for("mymaster")
else:
    db = redis.RedisCluster(startup_nodes=[redis.cluster.ClusterNode(*node) for node in nodes])
    assert db.zunion(["{a}1", "{a}2"]) == []  # it has to ask for the keys of this command

while True:
    try:
        db.incr(key)
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        print(repr(error), file=sys.stderr)
    if task != "forever":
        break
    time.sleep(0.02)
