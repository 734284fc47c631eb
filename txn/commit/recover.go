//go:build !martinelli_page

package commit

import (
	"maps"
	"slices"
)

// This file finishes two-phase commits whose Router has died. Coordinator.Tend in txn/host drives it in rounds.
//
// As a participant, the ledger asks the coordinating ledger (the home) about each old prepare: Overdue and Recover. The
// question is an Abort. The home logs it unless it has committed, so a router that is only slow cannot commit afterwards.
// The participant then logs a Finish, which commits only if the answer has Decided. A home that does not answer is asked
// again.
//
// As a home, the ledger repeats Finish to the participants of each commit, and logs Settled once all have answered: Settle.
// Only then does it forget the commit. Logs.Ask appends entries, and a request that has failed has no Results.

// Recovery is what the leader of a ledger does for blocks whose routers may have died. It only passes on what homes have
// logged, so a replica that wrongly believes to lead does no harm. Only Recover and Settle may run concurrently.
type Recovery struct {
	Router  Router
	Replica *Ledger

	rounds map[Attempt]int // for how many rounds each prepare has been here
}

const (
	// overdueRounds is the deadline of a prepare: it has been here for so many rounds after the one that found it.
	overdueRounds = 2
	// maxRecovered is how many attempts share an entry.
	maxRecovered = 512
)

// Round recovers the prepares that are overdue, and settles the commits of this ledger. Call it about once a second. What
// fails is done again by the next.
func (c *Recovery) Round(logs Logs) {
	c.Recover(logs, c.Overdue())
	c.Settle(logs)
}

func (c *Recovery) capture() capturedSpans {
	c.Replica.mu.RLock()
	defer c.Replica.mu.RUnlock()
	return c.Replica.decider.spans.capture()
}

// Overdue begins a round, and returns the questions about the prepares that are overdue, by their homes.
func (c *Recovery) Overdue() map[int][]Command {
	now := c.capture()
	rounds := make(map[Attempt]int, len(now.prepared))
	overdue := map[int][]Command{}
	for _, a := range sortedAttempts(now.prepared) {
		rounds[a] = c.rounds[a] + 1
		if rounds[a] > overdueRounds && !c.Router.faults.noRecovery.On() {
			home := now.prepared[a].Home
			overdue[home] = append(overdue[home], Abort{Attempt: a, Sum: now.prepared[a].Sum, Bare: true})
		}
	}

	c.rounds = rounds
	return overdue
}

// batches makes entries of the commands for each ledger.
func batches(commands map[int][]Command) (requests []Request) {
	for _, n := range slices.Sorted(maps.Keys(commands)) {
		for some := range slices.Chunk(commands[n], maxRecovered) {
			requests = append(requests, request(n, some...))
		}
	}

	return requests
}

// Recover asks homes, which log an abort where they have no decision, and finishes the prepares as they say.
func (c *Recovery) Recover(logs Logs, overdue map[int][]Command) {
	questions := batches(overdue)
	var finish []Command
	for i, reply := range logs.Ask(questions...) {
		for j, r := range reply.Results {
			q := questions[i].Commands[j].(Abort)
			isCommitted := r.Decided && !c.Router.faults.presumeAbort.On()
			finish = append(finish, Finish{Attempt: q.Attempt, Sum: q.Sum, Commit: isCommitted, Counted: r.Counted, Hashed: r.Hashed})
		}
	}

	logs.Ask(batches(map[int][]Command{c.Replica.config.Number: finish})...)
}

// Settle tells participants of commits, in case they have not heard. The home may forget those that all have finished.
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
