package commit

import (
	"cmp"
	"slices"
)

// This file has the methods of outcomes that give out client numbers and end them.
//
// Only ledger 0 gives out numbers. Another ledger admits a number when it first hears of that number or of a higher one, and treats
// it as live until its leader ends it. So that ledger can tell a client that it has forgotten from one that it has never met,
// without an entry in ledger 0.

// client is what the ledger knows of one client number.
type client struct {
	horizon uint64 // sequences up to here are forgotten
	highest uint64 // the highest with a record; at most horizon + Window
	lowest  uint64 // no lower sequence has a record
	records int    // how many outcomes are kept
	bytes   int    // of kept replies
	replies uint64 // no lower sequence has a reply of any bytes; maintained from the first entry of format 3 on
	touched uint64 // position of the last entry that it took part in
	owner   Owner
}

// What a client and an outcome take in memory beside the reply that is kept, in bytes.
const (
	clientCost  = 64
	outcomeCost = 160
)

func (c *client) cost() int { return clientCost + outcomeCost*c.records + c.bytes }

// numbered is a client with its number.
type numbered struct {
	n uint64
	client
}

// byQuiet puts those first that were quiet for longest.
func byQuiet(a, b numbered) int {
	return cmp.Or(cmp.Compare(a.touched, b.touched), cmp.Compare(a.n, b.n))
}

func (o *outcomes) register(c Register) Result {
	if o.config.Number > 0 {
		return invalid("ledger 0 gives out numbers")
	}

	if o.clients.len() >= o.config.Clients {
		o.makeRoom()
	}

	n := o.nextClient
	o.nextClient++
	o.clients.put(n, client{touched: o.progress.pos, owner: c.Owner})
	o.bytes += clientCost

	return Result{Code: Done, Client: n}
}

// makeRoom forgets the clients that were quiet for longest: one in 64, because finding them looks at all.
func (o *outcomes) makeRoom() {
	type one struct{ n, touched uint64 }
	quiet := make([]one, 0, o.clients.len())
	for n := range o.clients.numbers() {
		c, _ := o.clients.get(n)
		quiet = append(quiet, one{n, c.touched})
	}

	slices.SortFunc(quiet, func(a, b one) int { return cmp.Or(cmp.Compare(a.touched, b.touched), cmp.Compare(a.n, b.n)) })
	for _, c := range quiet[:max(len(quiet)-o.config.Clients+1, o.config.Clients/64)] {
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

// maxAdmitted bounds how many numbers one command admits. Those before them count as forgotten.
const maxAdmitted = 1 << 18

// isNew says whether a number is one that this ledger has yet to admit.
func (o *outcomes) isNew(number uint64) bool {
	return o.config.Number > 0 && number >= o.nextClient && number <= maxSeq
}

// admit makes the new numbers up to this one live. It does nothing in ledger 0.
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

// skip leaves out n numbers.
func (o *outcomes) skip(n uint64) { o.nextClient += n }

// Owner returns who may use the ids of a client number, and the next number that is given out: those from there on are
// not known here yet.
func (l *Ledger) Owner(client uint64) (o Owner, next uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	c, _ := l.outcomes.clients.get(client)
	return c.owner, l.outcomes.nextClient
}

// Knows says whether a client number is live. Sure is false if this replica has not heard of it yet.
func (l *Ledger) Knows(number uint64) (live, sure bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	_, live = l.outcomes.clients.get(number)
	return live, number < l.outcomes.nextClient
}

// Follow compares this ledger's clients with those of zero, a replica of ledger 0. It returns commands for two logs. Those
// in here bring this ledger up to date. Those in there are for ledger 0: they name the clients that have taken part in an
// entry here after the position since, so that ledger 0 does not take them for quiet.
func (l *Ledger) Follow(zero *Ledger, since uint64) (here, there []Command) {
	zero.mu.RLock()
	live := zero.outcomes.clients.clone()
	next := zero.outcomes.nextClient
	zero.mu.RUnlock()

	l.mu.RLock()
	mine := l.outcomes.clients.clone()
	admitted := l.outcomes.nextClient
	l.mu.RUnlock()

	if admitted < next {
		here = append(here, Confirm{Client: next - 1}) // admits all numbers that ledger 0 has given out
	}

	for n := range mine.numbers() {
		c, _ := mine.get(n)
		if _, ok := live.get(n); !ok && n < next { // zero may lag, so a number from next on has not ended
			here = append(here, End{Client: n})
		} else if c.touched > since {
			there = append(there, Confirm{Client: n})
		}
	}

	return here, there
}
