//go:build !martinelli_page

package commit

import "slices"

// This file implements the per-principal quota for outcomes, and client_quota_idle.go the quota for idle clients. Silos call both
// periodically, and append the commands that they return. A client is idle ("quiet" in exported names) if it has taken part in no
// recent entry.

const (
	// KeptForOwner is how many bytes of outcomes a ledger keeps for the transactions of one principal.
	KeptForOwner = 128 << 20
	// KeptForQuiet is how many bytes a ledger may use for idle clients and the outcomes of their transactions.
	KeptForQuiet = 8 << 20
	// KeptQuiet bounds the number of those idle clients. A client that has stopped without an [End] leaves a few hundred bytes
	// behind.
	KeptQuiet = 2048
)

// Excess returns commands that make the ledger forget the longest-idle clients of principals that exceed their quota, so that the
// clients of other principals are not evicted. A principal's outcomes may use limit bytes. Once three quarters of Config.Clients
// are in use, a principal may lose the client numbers that it has beyond Config.Clients/64. ledgerZero is a replica of ledger 0,
// which knows the owners.
func (l *Ledger) Excess(ledgerZero *Ledger, limit int) (forget []Command) {
	l.mu.RLock()
	tooMany := l.outcomes.clients.len() - l.config.Clients*3/4
	if l.config.Number > 0 { // only ledger 0 ends client numbers
		tooMany = 0
	}
	if tooMany <= 0 && l.outcomes.bytes <= limit {
		l.mu.RUnlock()
		return nil
	}
	clients := l.outcomes.clients.clone()
	l.mu.RUnlock()

	var all []numberedClient
	numbers, bytes := map[Owner]int{}, map[Owner]int{}
	for n := range clients.numbers() {
		c, _ := clients.get(n)

		// This quota applies only to principals. Numbers without an owner, and the numbers of silos (Silos, Blocks), are exempt.
		c.owner, _ = ledgerZero.Owner(n)
		if c.owner != (Owner{}) && c.owner != Silos && c.owner != Blocks {
			all = append(all, numberedClient{n, c})
			numbers[c.owner]++
			bytes[c.owner] += c.cost() - clientCost
		}
	}

	slices.SortFunc(all, byLongestIdle)

	// The longest-idle clients come first. End drops a client's number and its outcomes, and Confirm drops only the outcomes.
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
