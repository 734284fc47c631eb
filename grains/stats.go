package grains

import "github.com/martinelli-go/martinelli/grains/wire"

// Stats are a silo's own counters (silo.Silo.Stats). The counts start again from zero if the other silos have removed
// the silo and it has joined again.
type Stats struct {
	// Activations is how many grains of each kind are in memory.
	Activations map[string]int
	// Calls is how many calls run or wait, and Waiting how many of them wait for their turn. ArgumentBytes is the
	// size of the arguments of those that came from other nodes.
	Calls, Waiting, ArgumentBytes int64
	// Refused counts calls that were not executed, Collected grains that left memory though they did not move.
	Refused   RefusedCalls
	Collected CollectedGrains
	// OneWay is what became of the one-way calls that were made on the silo, and of those that it has accepted from
	// other nodes.
	OneWay OneWayCounts
	// Observers is what became of the calls that the silo has made to observers.
	Observers ObserverCounts
	// Variables is how many variables the silo keeps. VariablesSynced says whether they are the same as on all silos
	// that are up and keep them too, and whether all writes that the silo has made are durable there.
	Variables       int
	VariablesSynced bool
	// ActiveVariables is how many variables of each kind are in memory. The others are idle, and on disk.
	ActiveVariables map[string]int
	// ActiveOperators is how many dataflow operators of each kind run on the silo. As with a variable, the kind is the
	// declared name. Each part of a split operator counts. So do a local operator, and the one that unites parts for
	// readers. Sources do not count.
	ActiveOperators map[string]int
	// Dropped counts messages from other nodes that were lost because there was no room for them or no receiver. What
	// replicas and operators miss by that is repaired, and other messages are requested again.
	Dropped uint64
}

// OneWayCounts says what became of the one-way calls of a silo (Stats) or a client (OneWay) since it started. Its
// fields:
//
//	Pending     int    // are on their way, or wait for their turns here
//	Delivered   uint64 // have run here, or were accepted by the silo that has the grain
//	Failed      uint64 // have run here, and the method returned an error or panicked
//	Undelivered uint64 // did not run: their deadline passed, no silo could run them, or OnActivate failed
//	Unknown     uint64 // may have run
//	Refused     uint64 // were not sent, because too many were on their way; their callers got ErrOverloaded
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
	Idle      uint64 // nobody called for long enough
	Memory    uint64 // memory was needed
	Requested uint64 // the grain asked for it
}
