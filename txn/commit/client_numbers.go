package commit

import (
	"cmp"
	"slices"
)

// This file contains the methods of outcomes that assign and end client numbers.
//
// Only ledger 0 assigns numbers. Any other ledger registers (admits) a number when it first sees that number or a higher one, and
// treats it as live until its own leader ends it. That way it can distinguish a client that it has forgotten from one that it has
// never seen, without an entry in ledger 0.

// client is what the ledger knows of one client number. Each of the client's transactions has a sequence number (ID.Seq), and may
// have a record, which is its stored outcome.
type client struct {
	horizon       uint64 // sequence numbers up to here are forgotten
	highest       uint64 // the highest sequence number with a record; at most horizon + Window
	lowest        uint64 // no lower sequence number has a record
	records       int    // how many outcomes are kept
	bytes         int    // the size of the stored replies
	firstReplySeq uint64 // no lower sequence number has a non-empty reply; maintained from the first entry of format 3 on
	touched       uint64 // position of the last entry that the client took part in
	owner         Owner
}

// The memory used by a client and by an outcome, excluding the stored reply, in bytes.
const (
	clientCost  = 64
	outcomeCost = 160
)

func (c *client) cost() int { return clientCost + outcomeCost*c.records + c.bytes }

// numberedClient is a client with its number.
type numberedClient struct {
	n uint64
	client
}

// byLongestIdle sorts the clients that have been idle longest first.
func byLongestIdle(a, b numberedClient) int {
	return cmp.Or(cmp.Compare(a.touched, b.touched), cmp.Compare(a.n, b.n))
}

func (o *outcomes) register(c Register) Result {
	if o.config.Number > 0 {
		return invalid("ledger 0 gives out numbers")
	}

	if o.clients.len() >= o.config.Clients {
		o.evictIdleClients()
	}

	n := o.nextClient
	o.nextClient++
	o.clients.put(n, client{touched: o.progress.pos, owner: c.Owner})
	o.bytes += clientCost

	return Result{Code: Done, Client: n}
}

// evictIdleClients forgets the clients that have been idle longest. It evicts one in 64 at once, because finding them scans all
// clients.
func (o *outcomes) evictIdleClients() {
	type candidate struct{ n, touched uint64 }
	candidates := make([]candidate, 0, o.clients.len())
	for n := range o.clients.numbers() {
		c, _ := o.clients.get(n)
		candidates = append(candidates, candidate{n, c.touched})
	}

	slices.SortFunc(candidates, func(a, b candidate) int { return cmp.Or(cmp.Compare(a.touched, b.touched), cmp.Compare(a.n, b.n)) })
	for _, c := range candidates[:max(len(candidates)-o.config.Clients+1, o.config.Clients/64)] {
		o.forget(c.n)
	}
}

func (o *outcomes) confirm(q Confirm) Result {
	o.admit(q.Client)
	c, ok := o.clients.get(q.Client)
	if !ok {
		return Result{Code: Forgotten}
	}

	c.touched = o.progress.pos
	o.forgetUpTo(q.Client, &c, min(q.UpTo, maxSeq))
	o.clients.put(q.Client, c)

	return Result{Code: Done}
}

func (o *outcomes) end(c End) Result {
	o.admit(c.Client)
	o.forget(c.Client)
	return Result{Code: Done}
}

// forget drops a client with all its outcomes.
func (o *outcomes) forget(n uint64) {
	c, ok := o.clients.get(n)
	if !ok {
		return
	}

	o.forgetUpTo(n, &c, c.highest)
	o.clients.remove(n)
	o.bytes -= clientCost
}

// maxAdmitted bounds how many numbers one command admits. If more are new, the lowest ones count as forgotten.
const maxAdmitted = 1 << 18

// isNew reports whether this ledger has yet to admit a number.
func (o *outcomes) isNew(number uint64) bool {
	return o.config.Number > 0 && number >= o.nextClient && number <= maxSeq
}

// admit makes all new numbers up to the given one live. It does nothing in ledger 0.
func (o *outcomes) admit(number uint64) {
	if !o.isNew(number) {
		return
	}

	for n := max(o.nextClient, number-min(number, maxAdmitted)); n <= number; n++ {
		o.clients.put(n, client{})
		o.bytes += clientCost
	}

	o.nextClient = number + 1
}

// skip leaves the next n client numbers unassigned: see [Ledger.SkipClients].
func (o *outcomes) skip(n uint64) { o.nextClient += n }

// Owner returns who may use the ids of a client number. It also returns the next number to be assigned: this replica does not
// know the numbers from next on yet.
func (l *Ledger) Owner(client uint64) (o Owner, next uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	c, _ := l.outcomes.clients.get(client)
	return c.owner, l.outcomes.nextClient
}

// Knows reports whether a client number is live. isCertain is false if this replica has not seen the number yet.
func (l *Ledger) Knows(number uint64) (live, isCertain bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	_, live = l.outcomes.clients.get(number)
	return live, number < l.outcomes.nextClient
}

// Follow compares this ledger's clients with those of ledgerZero, a replica of ledger 0, and returns commands for both logs. The
// commands in forSelf bring this ledger up to date. The commands in forLedgerZero name the clients that have taken part in an
// entry of this ledger after the position since, so that ledger 0 does not consider them idle.
func (l *Ledger) Follow(ledgerZero *Ledger, since uint64) (forSelf, forLedgerZero []Command) {
	ledgerZero.mu.RLock()
	live := ledgerZero.outcomes.clients.clone()
	next := ledgerZero.outcomes.nextClient
	ledgerZero.mu.RUnlock()

	l.mu.RLock()
	local := l.outcomes.clients.clone()
	admitted := l.outcomes.nextClient
	l.mu.RUnlock()

	if admitted < next {
		forSelf = append(forSelf, Confirm{Client: next - 1}) // admits all numbers that ledger 0 has assigned
	}

	for n := range local.numbers() {
		c, _ := local.get(n)
		if _, ok := live.get(n); !ok && n < next { // ledgerZero may lag, so a number from next on has not ended
			forSelf = append(forSelf, End{Client: n})
		} else if c.touched > since {
			forLedgerZero = append(forLedgerZero, Confirm{Client: n})
		}
	}

	return forSelf, forLedgerZero
}
