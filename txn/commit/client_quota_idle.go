package commit

import "slices"

// This file and client_quota_principal.go implement the quotas of clients. They only read the ledger, and the results of entries do not depend on
// them. A silo calls them on its replica, and then appends the returned commands, or keeps a command out of the log.

// Surplus returns commands that make the ledger forget the outcomes of idle clients, which have taken part in no entry after the
// log position since. It returns commands only if more than maxClients idle clients have outcomes, or if the idle clients use
// more than maxBytes.
//
// The clients that have been idle longest come first, except that the few most recently active clients of each owner come after
// all others. A client keeps its number, unless the numbers alone use too much memory.
func (l *Ledger) Surplus(since uint64, maxClients, maxBytes int) (forget []Command) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	// All clients together are within both bounds, so the idle ones are too.
	if l.outcomes.bytes <= min(maxClients*outcomeCost, maxBytes) {
		return nil
	}

	var idle []numberedClient
	withOutcomes, bytes := 0, 0 // withOutcomes: the number of idle clients that have outcomes
	for n := range l.outcomes.clients.numbers() {
		if c, _ := l.outcomes.clients.get(n); c.touched <= since {
			idle = append(idle, numberedClient{n, c})
			withOutcomes += min(c.records, 1)
			bytes += c.cost()
		}
	}

	if withOutcomes <= maxClients && bytes <= maxBytes {
		return nil
	}

	if withOutcomes > maxClients {
		maxClients = maxClients * 3 / 4 // leave headroom, so that the limit is not reached again immediately
	}
	if bytes > maxBytes {
		maxBytes = maxBytes * 3 / 4
	}

	slices.SortFunc(idle, byLongestIdle)

	// First drop outcomes, with Confirm. Then, if that is not enough, end the numbers of clients that had no outcomes.
	for _, c := range largeOwnersFirst(idle, max(maxClients/16, 1)) {
		if c.records > 0 && (withOutcomes > maxClients || bytes > maxBytes) {
			forget = append(forget, Confirm{Client: c.n, UpTo: c.highest})
			withOutcomes--
			bytes -= c.cost() - clientCost
		}
	}

	for _, c := range idle {
		if c.records == 0 && bytes > maxBytes {
			forget = append(forget, End{Client: c.n})
			bytes -= clientCost
		}
	}

	return forget
}

// largeOwnersFirst returns the clients that have outcomes, in their original order, except that the last numDeferred clients of
// each owner move to the end. So owners with many clients lose outcomes first.
func largeOwnersFirst(all []numberedClient, numDeferred int) (first []numberedClient) {
	remaining := map[Owner]int{}
	for _, c := range all {
		remaining[c.owner] += min(c.records, 1)
	}

	var last []numberedClient
	for _, c := range all {
		switch {
		case c.records == 0:
		case remaining[c.owner] > numDeferred:
			first = append(first, c)
			remaining[c.owner]--
		default:
			last = append(last, c)
		}
	}

	return append(first, last...)
}

// Displaces reports whether an inquiry about the outcome of id ([Inquire]) would make the ledger forget earlier ids of the same client.
func (l *Ledger) Displaces(id ID) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	c, known := l.outcomes.clients.get(id.Client)
	return known && id.Seq > c.horizon+uint64(l.config.Window)
}
