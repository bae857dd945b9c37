// Tries the client-side cache and the channels of node-redis. It reads on the first node that is given, and writes on the second.
const { deepStrictEqual: equal } = require("node:assert");
const { once } = require("node:events");
const { BasicClientSideCache, createClient } = require("redis");

async function main(reads, writes) {
	const cache = new BasicClientSideCache();
	const db = await createClient({ url: `redis://${reads}`, RESP: 3, clientSideCache: cache }).connect();
	const other = await createClient({ url: `redis://${writes}` }).connect();
	await other.set("k", "0");
	for (let i = 0; i < 10; i++) {
		equal([await db.get("k"), await db.get("k")], [`${i}`, `${i}`]);
		equal(cache.stats().hitCount, i + 1);
		await Promise.all([once(cache, "invalidate"), other.incr("k")]);
	}

	let received;
	const message = new Promise((resolve) => (received = resolve));
	await db.pSubscribe("n*", (text, channel) => received([channel, text]));
	await other.publish("news", "hello");
	equal(await message, ["news", "hello"]);
	await Promise.all([db.close(), other.close()]);
}

main(...process.argv.slice(2));
