//go:build !martinelli_page

package commit

import "slices"

// This file has the quota of outcomes for each principal, and surplus.go that for quiet clients. Silos call both from time
// to time, and append the commands that they return. A client is quiet if it has taken part in no recent entry.

const (
	// KeptForOwner is how many bytes a ledger keeps of the outcomes of one principal's blocks.
	KeptForOwner = 128 << 20
	// KeptForQuiet is how many bytes it may take for clients that are quiet, and for what became of their blocks.
	KeptForQuiet = 8 << 20
	// KeptQuiet bounds the number of those clients. One that has stopped without an [End] leaves some hundred bytes.
	KeptQuiet = 2048
)

// Excess returns commands that make the ledger forget the quietest clients of principals that take too much, so that the
// clients of other principals are not pushed out. A principal's outcomes may take limit bytes. When three quarters of
// Config.Clients are taken, a principal keeps a 64th of Config.Clients. zero is a replica of ledger 0, which knows the
// owners.
func (l *Ledger) Excess(zero *Ledger, limit int) (forget []Command) {
	l.mu.RLock()
	tooMany := l.outcomes.clients.len() - l.config.Clients*3/4
	if l.config.Number > 0 { // numbers end in ledger 0
		tooMany = 0
	}
	if tooMany <= 0 && l.outcomes.bytes <= limit {
		l.mu.RUnlock()
		return nil
	}
	clients := l.outcomes.clients.clone()
	l.mu.RUnlock()

	var all []numbered
	numbers, bytes := map[Owner]int{}, map[Owner]int{}
	for n := range clients.numbers() {
		c, _ := clients.get(n)

		// Only principals have this quota. Numbers without an owner, and the silos' own (Silos, Blocks), are left alone.
		c.owner, _ = zero.Owner(n)
		if c.owner != (Owner{}) && c.owner != Silos && c.owner != Blocks {
			all = append(all, numbered{n, c})
			numbers[c.owner]++
			bytes[c.owner] += c.cost() - clientCost
		}
	}

	slices.SortFunc(all, byQuiet)

	// The quietest come first. End takes a client's number and its outcomes, and Confirm only the outcomes.
	for _, c := range all {
		switch {
		case tooMany > 0 && numbers[c.owner] > max(l.config.Clients/64, 1):
			forget = append(forget, End{Client: c.n})
			numbers[c.owner]--
			tooMany--
		case c.records > 0 && bytes[c.owner] > limit:
			forget = append(forget, Confirm{Client: c.n, UpTo: c.highest})
		default:
			continue
		}

		bytes[c.owner] -= c.cost() - clientCost
	}

	return forget
}
