package faults

import "sync/atomic"

// Step describes how a replica of a ledger has applied one entry. Replicas that agree on all other fields must agree on After.
type Step struct {
	Cluster string
	Ledger  int
	Pos     uint64
	// Entry is a hash of the entry. Before and After are the ledger's hashes, which cover all earlier entries and their results.
	Entry, Before, After uint64
}

var stepWatcher atomic.Pointer[func(Step)]

// WatchSteps registers watcher to be called for each entry that a ledger in this process applies, from any goroutine. It requires
// the tag faults.
func WatchSteps(watcher func(Step)) { stepWatcher.Store(&watcher) }

// StepWatcher returns the argument of [WatchSteps], or nil.
func StepWatcher() func(Step) {
	if !Compiled || stepWatcher.Load() == nil {
		return nil
	}
	return *stepWatcher.Load()
}
