// Package admin defines the JSON API of the admin port, which the connect command uses. Every field keeps its name and its meaning,
// and new ones may be added.
//
// Any member of a group accepts any request, and all requests are safe to retry. Changes require "Content-Type: application/json".
// A body must arrive within 10 s, and requests with an Origin header are rejected. See also [MemberHeader] and [Error].
//
//	GET    /v1/status?group=N&recent=true        this node's Status
//	GET    /v1/cluster                           the status page's data, in an unstable format
//	GET    /v1/members?group=N&current=true      the Membership; current asks the leader
//	POST   /v1/members                           lines with progress, then the membership or an error
//	DELETE /v1/decommissions/4                   cancel a sharded cluster's removal of member 4
//	POST   /v1/transfer {"group":1,"to":2}       transfer leadership
//	POST   /v1/drain {}                          transfer all leaderships of this node
//	POST   /v1/effects/resume {}                 resume effects
//	POST   /v1/effects/retry, /v1/effects/cancel the body is an EffectKey
//	GET    /v1/effects, /v1/timers               a List; the query may have group, limit and cursor
//	POST   /v1/state {"path":"orders"}           a List; the body is a ListRequest
//	POST   /v1/snapshots {"group":1}             take a snapshot, and return its index
//	POST   /v1/upgrade/check {"types":...}       compare the output of a binary's -types with the stored data
//	POST   /v1/upgrade/finalize {}               activate the newest service version and format level
//	POST   /v1/backup {}                         a backup stream
//	POST   /v1/backup/log {"have":[...]}         the entries after each given group, index and term
//	GET    /v1/groups?catalog=true               the local groups; catalog adds all IDs
//	POST   /v1/groups {"group":7}                create a group
//	DELETE /v1/groups/7                          remove a group
//	GET    /v1/events                            one Event per line, and an empty line every 5 s
//	GET    /v1/log, /v1/limits                   the log level, or the limits that change without a restart
//	POST   /v1/log {"level":"debug"}             set the log level
//	POST   /v1/limits {"values":{KEY:VALUE}}     set all of these limits or none; the values are strings
//
// A membership change is atomic, except that a failure may leave learners behind. A nonzero version makes it a compare-and-set. It
// proceeds only while the connection is open; resend it to resume.
//
// A [List] has 100 items by default, and at most 1,000. It may be short or empty, so continue until it has no next cursor.
//
// Match reason codes, not messages. Package errcode lists them. Treat an unknown or missing code as "other".
package admin
