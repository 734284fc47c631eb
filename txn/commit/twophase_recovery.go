//go:build !martinelli_page

package commit

import (
	"maps"
	"slices"
)

// This file finishes two-phase commits whose Router has crashed. Coordinator.Tend in txn/host runs it periodically. Each run is
// one recovery pass.
//
// As a participant, the ledger asks the coordinating ledger about each old prepare (a vote to commit that still awaits its
// outcome): see Overdue and Recover. The inquiry is an Abort command. The coordinating ledger logs the abort unless it has
// committed, so a router that is merely slow cannot commit afterwards. The participant then logs a Finish, which commits only if
// the coordinating ledger's result has Decided set. A coordinating ledger that does not answer is asked again.
//
// As a coordinating ledger, the ledger resends Finish to the participants of each commit, and logs Settled once all have
// answered: see Settle. Only then does it forget the commit. Logs.Ask appends entries, and the reply to a failed request has no
// Results.

// Recovery is run by the leader of a ledger to complete transactions whose routers may have crashed. It only forwards what
// coordinating ledgers have logged, so a replica that wrongly believes that it is the leader does no harm. Only Recover and
// Settle may run concurrently.
type Recovery struct {
	Router  Router
	Replica *Ledger

	timesSeen map[Attempt]int // the number of recovery passes in which each prepare has been seen
}

const (
	// overdueAfterPasses is the deadline of a prepare: it is overdue this many recovery passes after the pass that first saw it.
	overdueAfterPasses = 2
	// recoveryBatchSize is the maximum number of attempts in one entry.
	recoveryBatchSize = 512
)

// Round runs one recovery pass: it recovers the overdue prepares, and settles the commits of this ledger. Call it about once per
// second. Anything that fails is retried in the next pass.
func (c *Recovery) Round(logs Logs) {
	c.Recover(logs, c.Overdue())
	c.Settle(logs)
}

func (c *Recovery) capture() capturedTwoPhase {
	c.Replica.mu.RLock()
	defer c.Replica.mu.RUnlock()
	return c.Replica.decider.twoPhase.capture()
}

// Overdue begins a recovery pass, and returns the inquiries about overdue prepares, keyed by coordinating ledger.
func (c *Recovery) Overdue() map[int][]Command {
	twoPhase := c.capture()
	timesSeen := make(map[Attempt]int, len(twoPhase.prepared))
	overdue := map[int][]Command{}
	for _, a := range sortedAttempts(twoPhase.prepared) {
		timesSeen[a] = c.timesSeen[a] + 1
		if timesSeen[a] > overdueAfterPasses && !c.Router.faults.noRecovery.On() {
			coordinating := twoPhase.prepared[a].Home
			overdue[coordinating] = append(overdue[coordinating], Abort{Attempt: a, Sum: twoPhase.prepared[a].Sum, Bare: true})
		}
	}

	c.timesSeen = timesSeen
	return overdue
}

// batches groups the commands for each ledger into entries.
func batches(commands map[int][]Command) (requests []Request) {
	for _, n := range slices.Sorted(maps.Keys(commands)) {
		for batch := range slices.Chunk(commands[n], recoveryBatchSize) {
			requests = append(requests, request(n, batch...))
		}
	}

	return requests
}

// Recover asks the coordinating ledgers about overdue prepares, and finishes each prepare according to the answer. A coordinating
// ledger that has no decision logs an abort.
func (c *Recovery) Recover(logs Logs, overdue map[int][]Command) {
	inquiries := batches(overdue)
	var finish []Command
	for i, reply := range logs.Ask(inquiries...) {
		for j, r := range reply.Results {
			q := inquiries[i].Commands[j].(Abort)
			isCommitted := r.Decided && !c.Router.faults.presumeAbort.On()
			finish = append(finish, Finish{Attempt: q.Attempt, Sum: q.Sum, Commit: isCommitted, Counted: r.Counted, Hashed: r.Hashed})
		}
	}

	logs.Ask(batches(map[int][]Command{c.Replica.config.Number: finish})...)
}

// Settle resends commits to their participants, in case they have missed them. The coordinating ledger may then forget the
// commits that all participants have finished.
func (c *Recovery) Settle(logs Logs) {
	decided := c.capture().decided
	attempts := sortedAttempts(decided)
	finish := map[int][]Command{}
	for _, a := range attempts {
		for _, n := range decided[a].participants {
			finish[n] = append(finish[n], Finish{Attempt: a, Commit: true, Sum: decided[a].sum, Counted: decided[a].counted, Hashed: decided[a].hashed})
		}
	}

	requests := batches(finish)
	finished := map[Attempt]int{}
	for i, reply := range logs.Ask(requests...) {
		for j, r := range reply.Results {
			if r.Code == Done {
				finished[requests[i].Commands[j].(Finish).Attempt]++
			}
		}
	}

	var settled []Command
	for _, a := range attempts {
		if finished[a] == len(decided[a].participants) {
			settled = append(settled, Settled{Attempt: a})
		}
	}

	logs.Ask(batches(map[int][]Command{c.Replica.config.Number: settled})...)
}
