package overlay

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file makes broadcasts reliable. The node announces the ids of all log entries to each neighbour, in order, and the
// neighbour acknowledges their positions. Unacknowledged entries are announced again, and a new neighbour gets announcements of
// the whole log. So a lost broadcast is noticed without a later one, and a node that was cut off catches up with its next
// neighbour. An announced broadcast that has not arrived is recorded in a missingRange. If no push brings it within Config.Graft,
// a tick requests it from a neighbour (graftOverdue). As in Plumtree, such a request is called a graft, and makes that neighbour
// the parent in the sender's tree.

const (
	reannounceHeartbeats = 2 // long enough for an acknowledgement, which travels with a heartbeat
	fastGraftAttempts    = 8 // the number of unanswered grafts after which the interval between grafts grows
)

// missingRange is a range of broadcasts that were announced and have not arrived. The missing ranges of a sender are sorted, and
// overlap neither each other nor senderState.seen.
type missingRange struct {
	numberRange
	holders    [4]machine.NodeID // the last neighbours that announced the range, and so hold its payloads
	shortest   route
	attempts   int
	since, due time.Duration
}

// route records how many hops a broadcast took to reach a neighbour.
type route struct {
	neighbour machine.NodeID
	number    uint64
	hops      int
}

func (w *missingRange) addHolder(id machine.NodeID) {
	if slices.Contains(w.holders[:], id) {
		return
	}

	i := slices.Index(w.holders[:], 0)
	if i < 0 {
		i = len(w.holders) - 1
	}

	w.holders[i] = id
}

func (g *group) announceSoon() { g.announceAt = min(g.announceAt, g.m.now+g.m.cfg.Announce) }

func (g *group) announceAll() {
	g.announceAt = never
	for _, l := range g.links {
		if g.announce(l) {
			g.acknowledge(l)
		}
	}
}

// announce announces the log entries from l.announced on to a neighbour, and reports whether it has sent anything. If l.acked has
// made no progress for reannounceHeartbeats, it starts again from l.acked. It skips entries that have expired, or that came from that
// neighbour. A range with nothing to announce counts as acknowledged, but only if all earlier entries are.
func (g *group) announce(l *link) bool {
	m := g.m
	l.acked = max(l.acked, g.log.first)
	if l.announced < l.acked || m.now-l.lastProgress > m.inHeartbeats(reannounceHeartbeats) {
		l.announced = l.acked
	}

	end := min(g.log.end(), l.announced+maxSpans)
	if !l.up || l.announced == end {
		return false
	}

	var spans []Span
	for i := l.announced; i < end; i++ {
		e := &g.log.entries[i-g.log.first]
		// An entry that came over an earlier link may have come from an earlier incarnation of the peer.
		if peerHasIt := e.from == l.ID && i >= l.logStart || e.senderState.Sender == (Sender{l.ID, l.incarnation}); !peerHasIt && !g.isExpired(e) {
			spans = append(spans, e.span())
		}
	}

	if end < g.log.end() && (len(spans) > 0 || l.announced == l.acked) {
		g.announceSoon()
	}

	if len(spans) == 0 {
		if l.announced == l.acked {
			l.announced = end
			l.acked = end
		}
		return false
	}

	if l.announced == l.acked {
		l.lastProgress = m.now
	}

	g.send(l.Peer, Message{Kind: KindAnnounce, From: l.announced, To: end, Spans: mergeSpans(spans)})
	l.announced = end
	return true
}

// mergeSpans sorts spans of single broadcasts, and merges consecutive ones.
func mergeSpans(spans []Span) []Span {
	slices.SortFunc(spans, func(a, b Span) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Run, b.Run), cmp.Compare(a.First, b.First))
	})

	out := spans[:1]
	for _, s := range spans[1:] {
		if last := &out[len(out)-1]; last.Sender == s.Sender && last.Last+1 == s.First {
			last.Last = s.Last
			last.Hops = s.Hops
		} else {
			out = append(out, s)
		}
	}

	return out
}

func (g *group) acknowledge(l *link) {
	if l.ackFrom < l.ackTo {
		g.send(l.Peer, Message{Kind: KindAck, From: l.ackFrom, To: l.ackTo})
		l.ackFrom = 0
		l.ackTo = 0
	}
}

// onAnnounce records the spans of an announcement, and queues an acknowledgement of its positions. A link has one pending range
// to acknowledge, which is sent with the next heartbeat or announcement. If the new range neither overlaps nor adjoins the
// pending one, the pending range is acknowledged now.
func (g *group) onAnnounce(l *link, msg *Message) {
	for _, span := range msg.Spans {
		if !g.noteAnnounced(l, span, false) {
			return // without an acknowledgement, the announcement is repeated
		}
	}

	if l.ackFrom < l.ackTo && msg.From <= l.ackTo && l.ackFrom <= msg.To {
		l.ackFrom = min(l.ackFrom, msg.From)
		l.ackTo = max(l.ackTo, msg.To)
		return
	}

	g.acknowledge(l)
	l.ackFrom = msg.From
	l.ackTo = msg.To
}

// noteAnnounced records that a neighbour has a span, and adds missing ranges for the parts that this node lacks. It returns false
// if the limit of senders or of missing ranges is reached.
func (g *group) noteAnnounced(l *link, span Span, immediate bool) bool {
	m, s := g.m, g.senderState(span.Sender)
	if s == nil {
		return false
	}

	gaps := s.seen.gaps(numberRange{span.First, span.Last})
	if len(gaps) == 0 {
		g.shortenPath(s, route{l.ID, span.Last, span.Hops})
		return true
	}

	// Cover each gap with missing ranges, from its beginning: reuse the existing ranges, and add one for each stretch between
	// them.
	for _, gap := range gaps {
		for i := s.missingFrom(gap.first); gap.first <= gap.last; i++ {
			if i == len(s.missing) || s.missing[i].first > gap.first {
				if g.numMissing >= maxMissingRanges {
					return false
				}

				w := missingRange{numberRange: gap, since: m.now, due: m.now + m.cfg.Graft}
				if i < len(s.missing) {
					w.last = min(w.last, s.missing[i].first-1)
				}

				g.addMissing(s, i, w)
			}

			w := &s.missing[i]
			w.addHolder(l.ID)

			// A span has the hop count only of its last broadcast. markArrived passes the shortest route to shortenPath.
			if w.last == span.Last && (w.shortest.number != w.last || span.Hops < w.shortest.hops) {
				w.shortest = route{l.ID, span.Last, span.Hops}
			}

			// Without a parent nothing will be pushed. A parent sends immediate announcements only for the broadcasts that it has
			// not pushed.
			if g.link(s.parent) == nil || immediate && l.ID == s.parent && w.attempts == 0 {
				g.requestMissing(s, w, l)
			}

			g.graftAt = min(g.graftAt, w.due)
			gap.first = w.last + 1
		}
	}

	return true
}

// shortenPath is Plumtree's tree optimisation: a lazy link (one that only announces) that offers a shorter path becomes the eager
// link, which carries the payloads. Only the latest broadcast can show this, because s.hops belongs to that broadcast. The graft
// fetches nothing.
func (g *group) shortenPath(s *senderState, candidate route) {
	if candidate.number != s.latest() || candidate.hops+1 >= int(s.hops) || candidate.neighbour == s.parent {
		return
	}

	if l := g.link(candidate.neighbour); l != nil {
		s.hops = uint16(candidate.hops + 1)
		g.graft(s, l, s.span(candidate.number, candidate.number), false)
	}
}

// missingFrom returns the index of the first missing range that ends at n or later.
func (s *senderState) missingFrom(n uint64) int {
	return sort.Search(len(s.missing), func(i int) bool { return s.missing[i].last >= n })
}

func (g *group) addMissing(s *senderState, i int, w missingRange) {
	if !s.inSendersWithMissing {
		s.inSendersWithMissing, g.sendersWithMissing = true, append(g.sendersWithMissing, s)
	}
	s.missing = slices.Insert(s.missing, i, w)
	g.numMissing++
}

// markArrived removes a broadcast that has arrived from the missing ranges.
func (g *group) markArrived(s *senderState, n uint64) {
	i := s.missingFrom(n)
	if i == len(s.missing) || s.missing[i].first > n {
		return
	}

	w := &s.missing[i]

	// Payloads are arriving, so the rest of the range is requested at the fast rate again.
	w.attempts = min(w.attempts, 1)
	g.shortenPath(s, w.shortest)

	switch {
	case w.first == w.last:
		s.missing = slices.Delete(s.missing, i, i+1)
		g.numMissing--
	case n == w.first:
		w.first++
	case n == w.last:
		w.last--
	default:
		rest := *w
		w.last, rest.first = n-1, n+1
		g.addMissing(s, i+1, rest)
	}
}

// requestMissing grafts a link to fetch a missing range, and sets the time of the next attempt.
func (g *group) requestMissing(s *senderState, w *missingRange, l *link) {
	m := g.m
	w.attempts++
	w.due = m.now + 2*m.cfg.Graft
	if w.attempts > fastGraftAttempts {
		w.due = m.now + 8*m.cfg.Graft
	}

	g.startImmediateAnnouncements(s) // the nodes further down the tree may lack a parent too
	g.graft(s, l, s.span(w.first, w.last), true)
}

// graftOverdue asks for the broadcasts that should have arrived by now, and gives up on those that no node keeps any more.
func (g *group) graftOverdue() {
	m := g.m
	g.graftAt = never
	g.sendersWithMissing = slices.DeleteFunc(g.sendersWithMissing, func(s *senderState) bool {
		s.missing = slices.DeleteFunc(s.missing, func(w missingRange) bool {
			if m.now-w.since <= m.cfg.Retain {
				return false
			}

			g.numMissing--
			g.reportMissed(s.span(w.first, w.last))
			return true
		})

		for i := range s.missing {
			w := &s.missing[i]
			if w.due <= m.now {
				if l := g.chooseHolder(w); l != nil {
					g.requestMissing(s, w, l)
				} else {
					w.due = m.now + m.cfg.Heartbeat
				}
			}

			g.graftAt = min(g.graftAt, w.due)
		}

		if len(s.missing) == 0 {
			s.missing = nil
			s.inSendersWithMissing = false
		}

		return !s.inSendersWithMissing
	})
	if len(g.sendersWithMissing) == 0 {
		g.sendersWithMissing = nil
	}
}

// chooseHolder chooses the neighbour to ask next, round-robin among those that announced the range. If they fail, the other
// neighbours are asked too, because a range remembers only some of its holders, and a holder may have only a part of it.
func (g *group) chooseHolder(w *missingRange) *link {
	var holders []*link
	for _, id := range w.holders {
		if l := g.link(id); l != nil {
			holders = append(holders, l)
		}
	}

	switch {
	case len(g.links) == 0:
		return nil
	case len(holders) == 0 || w.attempts >= fastGraftAttempts && w.attempts%2 == 0:
		return g.links[g.m.rand.IntN(len(g.links))]
	case w.attempts >= fastGraftAttempts:
		return holders[w.attempts/2%len(holders)]
	}

	return holders[w.attempts%len(holders)]
}
