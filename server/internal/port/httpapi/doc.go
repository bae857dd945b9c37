// Package httpapi serves typed commands as JSON over HTTP: POST /NAME with the arguments in the body, and for reads
// also GET /NAME?FIELD=VALUE. docs/clients.md is the guide, and this comment is the reference.
//
// Request headers (headers.go) can turn a read into a watch, which uses long polling or server-sent events (watch.go).
//
// # Requests
//
// Missing fields are zero. A write with a field that clients can set needs a body, if only {}. A body may be gzipped,
// and limits.command also applies after decompression. Plain JSON is accepted under any Content-Encoding. Responses
// forbid caching.
//
// The header Connect-Group selects a Raft group by its ID. The default is group 1, or the shard that owns the key.
// "Connect-Read: stale" runs a plain read of one group on the node's current state, however old. A feed's page is
// always linearizable.
//
// An upload must arrive within limits.request_timeout, or 10 s if that is longer; otherwise it gets 408. The whole
// exchange may take another limits.request_timeout, so by default a download is cut off after 20 s. Watches and
// feeds are exempt.
//
// A web site can make its name resolve to a node. So without TLS, users or the key insecure, the HTTP and admin ports
// accept only a Host that no site can own: an IP address, a name without dots, one that ends in .localhost or
// .internal, or a name from the cluster file, including http.origins. A request may also omit Host.
//
// In a URL, each parameter needs "=". A []byte needs the suffix :base64 after its name, or the tag connect:"base64" or
// connect:"raw" on its field. The suffix overrides the tag.
//
// # Idempotency keys
//
// Keys are scoped by group, user and command, and are included in backups. Reads ignore them. The value is a bare key or
// a quoted string of RFC 8941, so k, "k" and "k";attempt=2 are one key. An empty header counts as absent, and "" or a
// list gets 400. The node itself repeats a keyed write whose outcome is unknown, until limits.request_timeout.
//
// A write with Connect-Wait stops waiting when its node applies another request with the same key. A node without a replica
// of the shard checks for that once per election timeout.
//
// A temporary error has the header "Connect-Temporary: true", as do a write's ErrInactive and, in an atomic service,
// ErrIndexing. If the node's own earlier attempt may still be applied, it responds with 504 instead.
//
// A node's groups share a tenth of limits.memory for keys, and each can always use an equal share. Without a limit, they
// share 256 MiB, or 64 MiB per group if that is more, and one group gets at most 256 MiB. A key takes 128 bytes plus its
// response. At the limit, keys older than five minutes lose their responses, starting with the user who has the most.
// Keys without responses get half of the budget, and are then evicted: with a limit of 8 GiB, that is 3.3 million keys.
// If younger keys fill the budget, the heaviest users get KEYLIMIT, and at 2.25 times the budget all do.
//
// # Types with methods
//
// The rules for JSON apply to requests, responses, watches, feeds, OpenAPI and the messages of a Redis subscription. They
// do not apply to Redis arguments or to "connect state", which also shows fields with json:"-".
//
// encoding/json converts a type that has MarshalJSON or UnmarshalJSON, their counterparts of encoding/json/v2, or only one
// of MarshalText and UnmarshalText. A type with both text methods and no JSON methods is a string. Connect also stores
// that text, so it must lose nothing, and a deployed type cannot gain those methods.
//
//   - If an unmarshal method fails or panics, the status is 400. If a marshal method does, the command has run, the
//     status is 500, and a watch or feed ends. One bad event fails its whole page; limit=1 reads the events before it.
//   - A json.RawMessage that is not JSON fails in that way, so check it in Validate if Go or Redis clients can set it.
//   - For the limit on decoded arguments, each element in such a value counts as the largest element of its type.
//   - In a URL, a type with UnmarshalJSON takes JSON, and a string needs no quotes. If the whole argument has that method,
//     the URL has one parameter with any name.
//
// A node with an HTTP port does not start if a type has no safe form: two fields have one JSON name, a struct with other
// fields inherits JSON methods, or a map key or a type with only a binary form contains a field with json:"-". The same
// holds for a struct or array key that contains a type with methods.
//
// # Differences from encoding/json
//
// The tag connect:"json" removes these differences:
//
//   - An embedded struct is a nested object, named after its type. A struct that embeds a Map shows all its fields.
//   - UserID is "userID" and IDs is "iDs", though requests may use any case.
//   - json:"-," and the options embed and case:strict are ignored.
//   - A time.Duration, big.Int or json.Number is a string, and a number gets 400. In a tagged map, use *big.Int.
//   - The zero time.Time is null, as is a zero value whose MarshalText fails. NaN and infinity are "NaN", "+Inf" and "-Inf".
//   - These get 400: null for a type that cannot be nil, an unknown, hidden or repeated name, an array of numbers for
//     a []byte, and the wrong number of elements for a Go array.
//   - An integer may be written 1.0 or 1e3, and a value with the option string may be unquoted.
//
// The tag does not remove these:
//
//   - Times are converted to UTC, so store a zone in another field. A year outside 0 to 9999 is written.
//   - A type with MarshalBinary but no text form, such as url.URL, is base64. Use a string instead.
//   - If a type cannot unmarshal its own zero value, as with uuid.NullUUID, a request that omits it and sets a later field
//     gets 400. Use a pointer instead.
//   - A boolean, struct or array key of a map is JSON inside a string.
//   - Interfaces and unexported fields are rejected at startup. Use json.RawMessage instead of any.
//   - Invalid UTF-8 gets 400 in a request, and becomes U+FFFD in a response. If two map keys become equal, the status is 500.
//
// # Tags
//
// connect:"json" applies to everything inside its field, and the rules for types with methods apply to the whole value.
// The field's name must differ from others in more than case. An embedded pointer, or an embedded type with marshal
// methods, cannot be flattened. The tag does not combine with user, roles, raw, base64 or plain. See example/products.
//
// connect:"plain" ignores json:"-", JSON methods and one-sided text methods, in the field and inside it. A json.RawMessage
// is then base64. For a whole argument or response, use a type without the methods, such as "type plainUser User".
//
// Tags and JSON methods change nothing that is stored, so they need no new service version. If they change the JSON for
// existing clients, "connect upgrade check" requires --allow-breaking.
//
// # OpenAPI
//
// With users, /openapi.json requires the role read. The Go type Hold is Hold in responses and HoldInput in requests, or
// HoldJSON and HoldJSONInput under connect:"json". A type with JSON methods is any value, unless they use its text form.
// Nil slices and maps are null. The document omits hidden fields and connect:"user" fields, so do not derive structs for
// the Go client from it.
package httpapi
