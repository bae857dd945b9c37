// Calls internal/test/cmd/jsontypes through the types in api.ts, which the test generates from /openapi.json.
// The arguments are a token and the URLs of three nodes.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Ajv2020 } from "ajv/dist/2020.js";
import createClient, { type Middleware } from "openapi-fetch";
import type { components, paths } from "./api.js";

const [token, ...urls] = process.argv.slice(2);
const api = JSON.parse(readFileSync("openapi.json", "utf8"));
assert.deepEqual(api.security, [{ password: [] }, { token: [] }]);

const ajv = new Ajv2020({ strict: false, validateFormats: false }).addSchema(api, "api");

// matches validates a value against the body that an operation describes at the JSON pointer.
function matches(path: string, pointer: string, value: unknown): boolean {
	return ajv.validate(`api#/paths/${path.replace("/", "~1")}/${pointer}/content/application~1json/schema`, value);
}

// Every response must have a documented status, and match the schema of that status.
const checkResponse: Middleware = {
	async onResponse({ request, response, schemaPath }) {
		const method = request.method.toLowerCase();
		const documented = api.paths[schemaPath][method].responses[response.status];
		assert(documented, `${schemaPath}: undocumented status ${response.status}`);
		if (documented.content) {
			const body = await response.clone().json();
			assert(matches(schemaPath, `${method}/responses/${response.status}`, body), `${schemaPath}: ${ajv.errorsText()}`);
		}
	},
};
const [one, two, three] = urls.map((baseUrl) => {
	const client = createClient<paths>({ baseUrl, headers: { Authorization: `Bearer ${token}` } });
	client.use(checkResponse);
	return client;
});

// A write is applied once, whichever nodes receive it.
const params = { header: { "Idempotency-Key": "first" } };
for (const node of [one, two, three]) {
	const result = await node.POST("/add", { params, body: { name: "a" } });
	assert.equal(result.data, 1, result.error?.error.text);
}
assert.equal((await two.POST("/add", { params, body: { name: "b" } })).response.status, 422);
assert.equal((await two.POST("/add", { body: { name: "b" } })).data, 2);
assert.deepEqual((await three.POST("/add", { body: {} })).error, { error: { code: "FULL", text: "the list is full" }, answer: 2 });
assert.equal((await one.GET("/list", { headers: { Authorization: null } })).error?.error.code, "NOAUTH");
assert.equal((await one.GET("/list", { params: { header: { "Connect-Group": 7 } } })).error?.error.code, "NOGROUP");

// Paging and long polling.
const first = await one.GET("/list");
assert(first.data?.next);
assert.deepEqual((await two.GET("/list", { params: { query: { from: first.data.next } } })).data?.items, ["b by web"]);
const header = { "Connect-After": first.response.headers.get("Connect-Id")!, "Connect-Wait": "0" };
assert.equal((await three.GET("/list", { params: { header } })).response.status, 204);

// A response can be sent back, in a body or in a query string.
type Schemas = components["schemas"];
const zero = (await one.POST("/echo")).data!;
assert.deepEqual(Object.keys(zero), api.components.schemas.Item.required);
const scalars = {
	id: "18446744073709551615", done: "true" as const, note: "n", due: "2026-01-02T03:04:05Z", rank: -128, weight: 0.5,
	at: "2026-01-02T03:04:05.5Z", for: "1m30s", address: "::1", link: "dHdv", tags: ["x", "y"],
};
const child = { ...zero, weight: 0, children: null };
const item = {
	...scalars, data: "+/8=", problem: { line: 1 }, pair: [1, 2], set: { "-1": {} }, counts: { a: 1 }, children: [child],
	tree: { a: { b: null } },
} satisfies Schemas["Item"];
assert.deepEqual((await two.POST("/echo", { body: item })).data, item);
const query = { ...scalars, "data:base64": item.data, tree: JSON.stringify(item.tree), children: [JSON.stringify(child)] };
assert.deepEqual((await three.GET("/echo", { params: { query } })).data,
	{ ...zero, ...scalars, data: item.data, tree: item.tree, children: [child] });
assert.equal((await one.GET("/sqrt", { params: { query: { value: -1 } } })).data, "NaN");

// Fields with the tag connect:"json" have the form of encoding/json.
const tagged = {
	by: "ann", For: 5, doc: { a: [1, null] }, total: 12, audits: [{ by: "bob", For: 6 }], plain: { by: "", for: "0s", salt: "" },
} satisfies Schemas["Tagged"];
assert.deepEqual((await one.POST("/tagged", { body: tagged })).data, tagged);
const taggedQuery = { by: "ann", For: 5, doc: JSON.stringify(tagged.doc), total: "12", audits: [JSON.stringify(tagged.audits[0])] };
assert.deepEqual((await two.GET("/tagged", { params: { query: taggedQuery } })).data, tagged);

// The schema and the port agree on which bodies are valid.
const bodies: any[] = [item, { other: 1 }, { rank: 128 }, { id: "-1" }, { pair: [1] }, { set: { a: {} } }, { weight: "NaN" }];
for (const name of Object.keys(item)) {
	bodies.push({ [name]: null }, { [name]: [] }, { [name]: {} });
}
for (const body of bodies) {
	const { response } = await one.POST("/echo", { body });
	assert.equal(response.status, matches("/echo", "post/requestBody", body) ? 200 : 400, JSON.stringify(body));
}

// The generated types reject mistakes. This function is only compiled.
export function mistakes(args: Schemas["addArgsInput"], response: Schemas["Tagged"]) {
	// @ts-expect-error A write has no GET.
	one.GET("/add");
	// @ts-expect-error The node sets the user.
	args.user;
	// @ts-expect-error The field is hidden.
	response.hash;
	// @ts-expect-error The field is hidden inside a tagged one.
	response.audits?.[0].salt;
	// @ts-expect-error The ID is a string.
	one.POST("/echo", { body: { children: [{ id: 1 }] } });
	// @ts-expect-error A slice can be null.
	zero.tags.length;
	// @ts-expect-error The field can be omitted.
	zero.note.length;
}
