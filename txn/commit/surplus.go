package commit

import "slices"

// This file and excess.go have the quotas of clients. They only read the ledger, and no result of an entry depends on them.
// A silo asks its replica, and then appends the commands that it gets, or keeps a command out of the log.

// Surplus returns commands that make the ledger forget the outcomes of quiet clients, which have taken part in no entry after since.
// It returns some if more than most quiet clients have outcomes, or if the quiet clients take more than limit bytes.
//
// Clients that were quiet for longest come first, but the last few of each owner come after all others. A client keeps its
// number, unless the numbers alone take too much.
func (l *Ledger) Surplus(since uint64, most, limit int) (forget []Command) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	// All clients together are within both bounds, so the quiet ones are too.
	if l.outcomes.bytes <= min(most*outcomeCost, limit) {
		return nil
	}

	var quiet []numbered
	full, bytes := 0, 0 // full: clients with outcomes
	for n := range l.outcomes.clients.numbers() {
		if c, _ := l.outcomes.clients.get(n); c.touched <= since {
			quiet = append(quiet, numbered{n, c})
			full += min(c.records, 1)
			bytes += c.cost()
		}
	}

	if full <= most && bytes <= limit {
		return nil
	}

	if full > most {
		most = most * 3 / 4 // so that it is not looked at again at once
	}
	if bytes > limit {
		limit = limit * 3 / 4
	}

	slices.SortFunc(quiet, byQuiet)

	// First drop outcomes, by Confirm. Then, if that is not enough, end the numbers of clients that had no outcomes.
	for _, c := range largeOwnersFirst(quiet, max(most/16, 1)) {
		if c.records > 0 && (full > most || bytes > limit) {
			forget = append(forget, Confirm{Client: c.n, UpTo: c.highest})
			full--
			bytes -= c.cost() - clientCost
		}
	}

	for _, c := range quiet {
		if c.records == 0 && bytes > limit {
			forget = append(forget, End{Client: c.n})
			bytes -= clientCost
		}
	}

	return forget
}

// largeOwnersFirst returns the clients that have outcomes, in the order of all. But the last few clients of each owner move
// to the end, so owners with many clients lose theirs first.
func largeOwnersFirst(all []numbered, few int) (first []numbered) {
	left := map[Owner]int{}
	for _, c := range all {
		left[c.owner] += min(c.records, 1)
	}

	var last []numbered
	for _, c := range all {
		switch {
		case c.records == 0:
		case left[c.owner] > few:
			first = append(first, c)
			left[c.owner]--
		default:
			last = append(last, c)
		}
	}

	return append(first, last...)
}

// Displaces says whether a question about an id would make the ledger forget earlier ids of its number.
func (l *Ledger) Displaces(id ID) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	c, known := l.outcomes.clients.get(id.Client)
	return known && id.Seq > c.horizon+uint64(l.config.Window)
}
