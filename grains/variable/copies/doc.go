// Package copies, which is internal, keeps one decoded copy of a variable for all its readers on a node.
// It is an engine, and not for applications: see docs/stability.md.
//
// Package cluster/internal/front uses it for reads, watches and queries as JSON, and package query for queries in Go. It is also
// linked into programs for the browser.
//
// A [Set] holds the copies of a node. A copy keeps its variable as a decoded state, such as JSON or the rows of queries, behind
// the interface [Form]. One goroutine per copy long-polls a replica, joins each delta into the decoded state, and appends the
// resulting change to its log, an in-memory list of recent changes. A [Reader] is a position in that log. The goroutine never
// waits for a reader: a reader that is too far behind starts again from the whole decoded state.
//
// # Freshness
//
// [Set.Open] and [Reader.CatchUp] ask the replica for the changes that the copy lacks, with a request that begins after the call.
// Readers that arrive together share one request. A copy only grows, so its watchers never see an older state when another
// replica takes over. But the copy may then contain a write that the cluster has lost, so later readers get a new copy.
//
// A read with a level or a session, or in a transaction, does not use the copies of the node: see [Of]. The package checks no
// permissions.
//
// # Memory
//
// The size of a state is estimated before it is decoded, and charged to the set and to the memory quota of each reader's
// principal (Request.Payer). A principal is charged once per copy. A state that fits no reader's quota is not decoded. Principals
// are charged again as a copy grows, whether they read or not, and a copy ends when it fits none of their quotas. One principal
// gets at most half of a set's capacity, so that it cannot starve the others.
//
// A copy without readers is idle. It keeps following its variable for a few seconds, so that the next of a series of queries, as
// in a search, can reuse it, and so that it ends when its variable is deleted. Idle copies are dropped first when memory is
// short.
//
// # Locks
//
// The lock of a copy is taken before the lock of its set. Neither is held while waiting for a replica or a reader.
package copies
