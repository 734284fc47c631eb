package grains

import "github.com/martinelli-go/martinelli/grains/wire"

// Stats are a silo's own counters (silo.Silo.Stats). The counts start again from zero if the other silos have removed
// the silo and it has joined again.
type Stats struct {
	// Activations is how many grains of each kind are in memory.
	Activations map[string]int
	// Calls is how many calls are running or waiting, and Waiting is how many of them are waiting for their turn. ArgumentBytes
	// is the total size of the arguments of those calls that came from other nodes.
	Calls, Waiting, ArgumentBytes int64
	// Refused counts calls that were not executed. Collected counts grains that were removed from memory without moving to
	// another silo.
	Refused   RefusedCalls
	Collected CollectedGrains
	// OneWay counts the outcomes of the one-way calls that were made on the silo, and of those that it has accepted from other
	// nodes.
	OneWay OneWayCounts
	// Observers counts the outcomes of the calls that the silo has made to observers.
	Observers ObserverCounts
	// Variables is how many variables the silo keeps. VariablesSynced reports whether they are the same as on all silos
	// that are up and keep them too, and whether all writes that the silo has made are durable there.
	Variables       int
	VariablesSynced bool
	// ActiveVariables is how many variables of each kind are in memory. The others are idle, and on disk.
	ActiveVariables map[string]int
	// ActiveOperators is how many dataflow operators of each kind run on the silo. As with a variable, the kind is the declared
	// name. An operator over a family with variable.Split runs in several parts: each part counts, and so does the operator that
	// merges them for readers. An operator that a silo runs for itself during a partition counts too. Sources do not count.
	ActiveOperators map[string]int
	// Dropped counts messages from other nodes that were lost for lack of capacity or of a receiver. Replicas and operators
	// repair what they miss as a result, and other messages are requested again.
	Dropped uint64
}

// OneWayCounts counts the outcomes of the one-way calls of a silo (Stats) or a client (OneWay) since it started. Its fields are:
//   - [wire.OneWayCounts.Pending] counts calls that are in flight, or are waiting for their turns here.
//   - [wire.OneWayCounts.Delivered] counts calls that have run here, or were accepted by the silo that has the grain.
//   - [wire.OneWayCounts.Failed] counts calls that have run here, and whose method returned an error or panicked.
//   - [wire.OneWayCounts.Undelivered] counts calls that did not run, because their deadline passed, no silo could run them, or
//     OnActivate failed.
//   - [wire.OneWayCounts.Unknown] counts calls that may have run.
//   - [wire.OneWayCounts.Refused] counts calls that were not sent, because too many were in flight. Their callers got
//     [ErrOverloaded].
type OneWayCounts = wire.OneWayCounts

// RefusedCalls counts calls that were not executed, by reason. Their error is [ErrOverloaded], except for Expired.
type RefusedCalls struct {
	Grain   uint64 // too many calls waited at the grain (the silo's Config.Queue)
	Calls   uint64 // too many calls waited or ran at the silo (Config.Calls)
	Bytes   uint64 // the arguments of all calls at the silo were too large together (Config.CallBytes)
	Node    uint64 // requests of all kinds, over a limit of the silo's connections (such as Config.PeerCalls)
	Expired uint64 // the deadline passed, or the caller gave up, before the turn came; such a call is not made again
}

// CollectedGrains counts, by reason, the grains that left a silo's memory without moving to another silo.
type CollectedGrains struct {
	Idle      uint64 // the grain was not called for its idle time
	Memory    uint64 // memory was needed
	Requested uint64 // the grain called Deactivate
}
