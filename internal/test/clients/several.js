// Adds to a counter through a client that is given several addresses: see failover_test.go, which also explains the arguments.
const { setTimeout: pause } = require("node:timers/promises");

const [client, task, key, ...addresses] = process.argv.slice(2);
const nodes = addresses.map((a) => a.split(":")).map(([host, port]) => ({ host, port: Number(port) }));
const unless = (option) => (task === "once without retry" ? option : {});
const quiet = (db) => db.on("error", () => {});

const connect = {
	"ioredis Cluster": () => quiet(new (require("ioredis").Cluster)(nodes, unless({ retryDelayOnFailover: 0 }))),
	"ioredis sentinels": () =>
		quiet(new (require("ioredis").Redis)({ sentinels: nodes, name: "mymaster", ...unless({ maxRetriesPerRequest: 0 }) })),
	"node-redis createCluster": () =>
		quiet(require("redis").createCluster({ rootNodes: nodes.map((socket) => ({ socket })) })).connect(),
	"node-redis createSentinel": () =>
		quiet(
			require("redis").createSentinel({ sentinelRootNodes: nodes, name: "mymaster", ...unless({ maxCommandRediscovers: 0 }) }),
		).connect(),
};

async function main() {
	const db = await connect[client]();
	do {
		await db.incr(key).catch((error) => console.error(`${error}`));
		await pause(20);
	} while (task === "forever");
	process.exit();
}
main();
