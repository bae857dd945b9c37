"""Tries redis-py with its default options on the node whose address is given.

With the word "increments" it adds to a counter until its standard input ends, and prints how many increments
were acknowledged and how many ended as UNKNOWN. With "subscribe" and a channel it prints the messages until it is killed.
"""
import select
import sys
import time

import redis


def answers(db, other):
    assert db.set("s", "v") is True
    assert db.get("s") == b"v"
    assert db.get("none") is None
    assert db.incrbyfloat("f", 2.5) == 2.5
    assert db.hset("h", mapping={"a": 1, "b": 2}) == 2
    assert db.hgetall("h") == {b"a": b"1", b"b": b"2"}
    assert db.rpush("l", "x", "y") == 2
    assert db.lrange("l", 0, -1) == [b"x", b"y"]
    assert db.sadd("m", "x", "y", "x") == 2
    assert db.smembers("m") == {b"x", b"y"}
    assert db.zadd("z", {"one": 1.5, "two": 2}) == 2
    assert db.zrange("z", 0, -1, withscores=True) == [(b"one", 1.5), (b"two", 2.0)]

    try:
        db.incr("l")
        raise AssertionError("INCR of a list has an answer")
    except redis.ResponseError as error:
        assert str(error).startswith("WRONGTYPE "), error

    assert transaction(db, lambda: other.set("s", "changed")) is None
    assert transaction(db, lambda: None) == [8, b"changed+"]

    pipeline = db.pipeline(transaction=False)
    for _ in range(100):
        pipeline.incr("n").get("n")
    assert pipeline.execute() == [answer for n in range(1, 101) for answer in (n, b"%d" % n)]

    # The library sends all of this before it reads, and that is more than the kernel holds.
    key, value = "k" * 100, b"v" * 100
    db.set(key, value)
    for _ in range(200_000):
        pipeline.get(key)
    assert pipeline.execute() == [value] * 200_000


def transaction(db, meanwhile):
    """Returns the answers, or None if the watched key has changed."""
    with db.pipeline() as pipeline:
        pipeline.watch("s")
        meanwhile()
        pipeline.multi()
        pipeline.append("s", "+").get("s")
        try:
            return pipeline.execute()
        except redis.WatchError:
            return None


def increments(db):
    acknowledged = unknown = 0
    while not select.select([sys.stdin], [], [], 0)[0]:
        try:
            db.incr("n")
            acknowledged += 1
        except redis.RedisError as error:
            unknown += str(error).startswith("UNKNOWN ")
    print(acknowledged, unknown)


def subscribe(db, channel):
    subscription = db.pubsub(ignore_subscribe_messages=True)
    while True:
        try:
            subscription.subscribe(channel)
            for message in subscription.listen():
                print(message["data"].decode(), flush=True)
        except redis.ConnectionError:
            time.sleep(0.1)


host, port = sys.argv[1].split(":")
if sys.argv[2:] == ["increments"]:
    increments(redis.Redis(host, int(port)))
elif sys.argv[2:3] == ["subscribe"]:
    subscribe(redis.Redis(host, int(port)), sys.argv[3])
else:
    answers(redis.Redis(host, int(port)), redis.Redis(host, int(port)))
