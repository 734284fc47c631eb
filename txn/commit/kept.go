package commit

import (
	"cmp"
	"slices"
)

// What a client and an outcome take in memory beside the reply that is kept, in bytes.
const (
	clientCost  = 64
	outcomeCost = 160
)

func (c *client) cost() int { return clientCost + outcomeCost*c.records + c.bytes }

// keep records an outcome of a known client and lets what no longer fits be forgotten.
func (l *Ledger) keep(id ID, k kept) {
	c, _ := l.clients.get(id.Client)
	old, had := l.kept.get(id)
	if k.part = k.part || old.part; !had {
		if c.records == 0 || id.Seq < c.lowest {
			c.lowest = id.Seq
		}
		c.records++
		l.remembered += outcomeCost
	}
	l.kept.put(id, k)
	l.remembered += k.reply.len() - old.reply.len()
	c.bytes += k.reply.len() - old.reply.len()
	c.touched = l.pos
	if window := uint64(l.config.Window); id.Seq > c.horizon+window {
		l.raise(id.Client, &c, id.Seq-window)
	}
	c.highest = max(c.highest, id.Seq)
	if l.format >= formatV3 {
		l.dropReplies(id, k.reply.len(), &c)
	} else { // as the builds do that know no owners
		for c.bytes > l.config.KeptBytes && c.horizon+1 < c.highest {
			l.raise(id.Client, &c, c.horizon+1)
		}
	}
	l.clients.put(id.Client, c)
}

// dropReplies drops the replies of a client's lowest sequences until the others fit, after one of some bytes was kept
// for id. What became of the blocks stays: a call that was called aborted may still run, and no part of it may commit.
func (l *Ledger) dropReplies(id ID, kept int, c *client) {
	if kept > 0 {
		c.replies = min(c.replies, id.Seq)
	}
	c.replies = max(c.replies, c.lowest)
	for ; c.bytes > l.config.KeptBytes && c.replies < c.highest; c.replies++ {
		id.Seq = c.replies
		if k, ok := l.kept.get(id); ok && k.reply.len() > 0 {
			l.dropReply(id, k, c)
		}
	}
}

func (l *Ledger) dropReply(id ID, k kept, c *client) {
	c.bytes -= k.reply.len()
	l.remembered -= k.reply.len()
	k.reply, k.hasReply = keptReply{}, false
	l.kept.put(id, k)
}

// raise lifts a client's horizon; what is at or below it is forgotten. At most Window records lie
// between, however far it is lifted.
func (l *Ledger) raise(n uint64, c *client, to uint64) {
	if to <= c.horizon {
		return
	}
	last := min(to, c.highest)
	for ; c.records > 0 && c.lowest <= last; c.lowest++ {
		id := ID{Client: n, Seq: c.lowest}
		if k, ok := l.kept.get(id); ok {
			c.records--
			c.bytes -= k.reply.len()
			l.remembered -= outcomeCost + k.reply.len()
			l.kept.remove(id)
		}
	}
	c.horizon, c.lowest = to, max(c.lowest, to+1) // the next record may be far ahead
	c.highest = max(c.highest, to)
}

func (l *Ledger) forget(n uint64) {
	c, ok := l.clients.get(n)
	if !ok {
		return
	}
	l.raise(n, &c, c.highest)
	l.clients.remove(n)
	l.remembered -= clientCost
}

// Remembered is about how many bytes the ledger takes for clients, and for what became of their blocks.
func (l *Ledger) Remembered() int {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.remembered
}

// Surplus returns what makes the ledger forget outcomes of clients that took part in no entry after a position: if it has
// some of more than most such clients, or takes more than limit bytes for them. Those come first that were quiet for
// longest, but an owner's last few come after those of owners with more. Their numbers stay good for more blocks, until these alone take too much.
func (l *Ledger) Surplus(since uint64, most, limit int) (forget []Command) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.remembered <= min(most*outcomeCost, limit) {
		return nil
	}
	var quiet []numbered
	full, bytes := 0, 0 // full: clients with outcomes
	for n := range l.clients.numbers() {
		if c, _ := l.clients.get(n); c.touched <= since {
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
	for _, c := range crowdsFirst(quiet, max(most/16, 1)) {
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

// makeRoom forgets the clients that were quiet for longest: one in 64, because finding them looks at all.
func (l *Ledger) makeRoom() {
	type one struct{ n, touched uint64 }
	quiet := make([]one, 0, l.clients.len())
	for n := range l.clients.numbers() {
		c, _ := l.clients.get(n)
		quiet = append(quiet, one{n, c.touched})
	}
	slices.SortFunc(quiet, func(a, b one) int { return cmp.Or(cmp.Compare(a.touched, b.touched), cmp.Compare(a.n, b.n)) })
	for _, c := range quiet[:max(len(quiet)-l.config.Clients+1, l.config.Clients/64)] {
		l.forget(c.n)
	}
}
