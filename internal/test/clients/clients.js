// Tries a client for Node.js, ioredis or redis, with its default options on the node whose address is given.
const { deepStrictEqual: equal, rejects } = require("node:assert");

const numbers = Array.from({ length: 100 }, (_, i) => i + 1);

async function ioredis(host, port) {
	const { Redis } = require("ioredis");
	const db = new Redis(port, host);
	const other = new Redis(port, host);
	equal(await db.set("s", "v"), "OK");
	equal(await db.get("s"), "v");
	equal(await db.get("none"), null);
	equal(await db.hset("h", { a: 1, b: 2 }), 2);
	equal({ ...(await db.hgetall("h")) }, { a: "1", b: "2" });
	equal(await db.rpush("l", "x", "y"), 2);
	equal(await db.lrange("l", 0, -1), ["x", "y"]);
	equal(await db.sadd("m", "x", "x"), 1);
	equal(await db.smembers("m"), ["x"]);
	equal(await db.zadd("z", 1.5, "one", 2, "two"), 2);
	equal(await db.zrange("z", 0, -1, "WITHSCORES"), ["one", "1.5", "two", "2"]);
	await rejects(db.incr("l"), /^ReplyError: WRONGTYPE /);

	await db.watch("s");
	await other.set("s", "changed");
	equal(await db.multi().append("s", "+").exec(), null);
	await db.watch("s");
	equal(await db.multi().append("s", "+").get("s").exec(), [[null, 8], [null, "changed+"]]);

	const pipeline = db.pipeline();
	for (const _ of numbers) pipeline.incr("n").get("n");
	equal(await pipeline.exec(), numbers.flatMap((n) => [[null, n], [null, `${n}`]]));
	await Promise.all([db.quit(), other.quit()]);
}

async function redis(host, port) {
	const { createClient, WatchError } = require("redis");
	const db = await createClient({ url: `redis://${host}:${port}` }).connect();
	const other = await db.duplicate().connect();
	equal(await db.set("s", "v"), "OK");
	equal(await db.get("s"), "v");
	equal(await db.get("none"), null);
	equal(await db.hSet("h", { a: 1, b: 2 }), 2);
	equal({ ...(await db.hGetAll("h")) }, { a: "1", b: "2" });
	equal(await db.rPush("l", ["x", "y"]), 2);
	equal(await db.lRange("l", 0, -1), ["x", "y"]);
	equal(await db.sAdd("m", ["x", "x"]), 1);
	equal(await db.sMembers("m"), ["x"]);
	const scores = [{ value: "one", score: 1.5 }, { value: "two", score: 2 }];
	equal(await db.zAdd("z", scores), 2);
	equal(await db.zRangeWithScores("z", 0, -1), scores);
	await rejects(db.incr("l"), /WRONGTYPE /);

	await db.watch("s");
	await other.set("s", "changed");
	await rejects(db.multi().append("s", "+").exec(), WatchError);
	await db.watch("s");
	equal(await db.multi().append("s", "+").get("s").exec(), [8, "changed+"]);

	// The client sends what is asked for at once in one pipeline.
	const answers = await Promise.all(numbers.flatMap(() => [db.incr("n"), db.get("n")]));
	equal(answers, numbers.flatMap((n) => [n, `${n}`]));
	await Promise.all([db.close(), other.close()]);
}

// These two print the messages of a channel until they are killed.
async function ioredisSubscribe(host, port, channel) {
	const { Redis } = require("ioredis");
	const db = new Redis(port, host).on("message", (_, message) => console.log(message));
	await rejects(db.subscribe("news"), /unknown read/);
	equal(await db.subscribe(channel), 1);
}

async function redisSubscribe(host, port, channel) {
	const { createClient } = require("redis");
	const db = await createClient({ url: `redis://${host}:${port}` }).on("error", () => {}).connect();
	await rejects(db.subscribe("news", () => {}), /unknown read/);
	// The test stops the node once it has seen messages, which would fail a pending command. So the output is held back until
	// the last command has its response.
	process.stdout.cork();
	await db.subscribe(channel, (message) => console.log(message));
	await db.pUnsubscribe();
	process.stdout.uncork();
}

const [client, address, channel] = process.argv.slice(2);
({ ioredis, redis, ioredisSubscribe, redisSubscribe })[client](...address.split(":"), channel);
