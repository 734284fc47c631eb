package overlay

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file makes broadcast reliable. Each neighbour is told the ids of all entries of the log, in order, and acknowledges
// their positions. What is not acknowledged is told again, and a new neighbour is told all that is kept. So no broadcast
// depends on a later one to be noticed, and a node that was cut off catches up with its next neighbour. An announced
// broadcast that has not arrived becomes a want. If no push brings it within Config.Graft, a tick asks a neighbour for it
// (graftOverdue).

const (
	retellBeats = 2 // acknowledgements travel with heartbeats
	quickTries  = 8 // grafts without an answer before they slow down
)

// want is a range of broadcasts that were announced and have not arrived. The wants of a stream are sorted,
// and overlap neither each other nor what was seen.
type want struct {
	numberRange
	holders    [4]machine.NodeID // the last neighbours that announced it
	shortest   route
	tries      int
	since, due time.Duration
}

// route says after how many hops a neighbour had a broadcast.
type route struct {
	neighbour machine.NodeID
	number    uint64
	hops      int
}

func (w *want) addHolder(id machine.NodeID) {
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

// announce tells a link about the entries of the log from l.told on, and says whether it has sent anything. If acked has
// made no progress for retellBeats, it goes back to acked. It leaves out entries that have expired, or that the neighbour
// has because they came from it. A range with nothing to tell counts as acknowledged, but only if all before it is.
func (g *group) announce(l *link) bool {
	m := g.m
	l.acked = max(l.acked, g.log.first)
	if l.told < l.acked || m.now-l.toldAt > m.inBeats(retellBeats) {
		l.told = l.acked
	}

	end := min(g.log.end(), l.told+maxSpans)
	if !l.up || l.told == end {
		return false
	}

	var spans []Span
	for i := l.told; i < end; i++ {
		e := &g.log.entries[i-g.log.first]
		// What came over an earlier link may have come from an earlier incarnation of the peer.
		if has := e.from == l.ID && i >= l.since || e.stream.Sender == (Sender{l.ID, l.incarnation}); !has && !g.old(e) {
			spans = append(spans, e.span())
		}
	}

	if end < g.log.end() && (len(spans) > 0 || l.told == l.acked) {
		g.announceSoon()
	}

	if len(spans) == 0 {
		if l.told == l.acked {
			l.told = end
			l.acked = end
		}
		return false
	}

	if l.told == l.acked {
		l.toldAt = m.now
	}

	g.send(l.Peer, Message{Kind: KindAnnounce, From: l.told, To: end, Spans: merged(spans)})
	l.told = end
	return true
}

// merged sorts single broadcasts, and joins those that follow each other.
func merged(spans []Span) []Span {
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

// onAnnounce notes the spans of an announcement, and then owes an acknowledgement of its positions. A link owes one range,
// which goes out with the next heartbeat or announcement. If the new range does not touch that one, the old one is
// acknowledged now.
func (g *group) onAnnounce(l *link, msg *Message) {
	for _, span := range msg.Spans {
		if !g.announced(l, span, false) {
			return // unacknowledged, it comes again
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

// announced notes that a neighbour has a span, and makes wants of the parts that this node lacks. It returns false if there
// is no room for them.
func (g *group) announced(l *link, span Span, hint bool) bool {
	m, s := g.m, g.stream(span.Sender)
	if s == nil {
		return false
	}

	gaps := s.seen.lacks(numberRange{span.First, span.Last})
	if len(gaps) == 0 {
		g.shorten(s, route{l.ID, span.Last, span.Hops})
		return true
	}

	// Cover each gap with wants, from its beginning: use a want that is there, and add one for each stretch between them.
	for _, gap := range gaps {
		for i := s.wantFrom(gap.first); gap.first <= gap.last; i++ {
			if i == len(s.wants) || s.wants[i].first > gap.first {
				if g.wants >= maxWants {
					return false
				}

				w := want{numberRange: gap, since: m.now, due: m.now + m.cfg.Graft}
				if i < len(s.wants) {
					w.last = min(w.last, s.wants[i].first-1)
				}

				g.addWant(s, i, w)
			}

			w := &s.wants[i]
			w.addHolder(l.ID)

			// A span has the hops only of its last broadcast. supplied uses the shortest route for shorten.
			if w.last == span.Last && (w.shortest.number != w.last || span.Hops < w.shortest.hops) {
				w.shortest = route{l.ID, span.Last, span.Hops}
			}

			// Without a parent nothing will be pushed. A parent hints only what it has not pushed.
			if g.link(s.parent) == nil || hint && l.ID == s.parent && w.tries == 0 {
				g.ask(s, w, l)
			}

			g.graftAt = min(g.graftAt, w.due)
			gap.first = w.last + 1
		}
	}

	return true
}

// shorten is the paper's optimisation of trees: a lazy link that is a shorter way becomes the eager one. Only the latest
// broadcast can show that, because s.hops is of that one. The graft fetches nothing.
func (g *group) shorten(s *stream, w route) {
	if w.number != s.latest() || w.hops+1 >= int(s.hops) || w.neighbour == s.parent {
		return
	}

	if l := g.link(w.neighbour); l != nil {
		s.hops = uint16(w.hops + 1)
		g.graft(s, l, s.span(w.number, w.number), false)
	}
}

// wantFrom returns the index of the first want that ends at n or later.
func (s *stream) wantFrom(n uint64) int {
	return sort.Search(len(s.wants), func(i int) bool { return s.wants[i].last >= n })
}

func (g *group) addWant(s *stream, i int, w want) {
	if !s.waiting {
		s.waiting, g.waiting = true, append(g.waiting, s)
	}
	s.wants = slices.Insert(s.wants, i, w)
	g.wants++
}

// supplied takes a broadcast that has arrived out of the wants.
func (g *group) supplied(s *stream, n uint64) {
	i := s.wantFrom(n)
	if i == len(s.wants) || s.wants[i].first > n {
		return
	}

	w := &s.wants[i]

	// Payloads arrive, so the rest of the want gets quick tries again.
	w.tries = min(w.tries, 1)
	g.shorten(s, w.shortest)

	switch {
	case w.first == w.last:
		s.wants = slices.Delete(s.wants, i, i+1)
		g.wants--
	case n == w.first:
		w.first++
	case n == w.last:
		w.last--
	default:
		rest := *w
		w.last, rest.first = n-1, n+1
		g.addWant(s, i+1, rest)
	}
}

// ask grafts a link to fetch a want, and sets the time of the next try.
func (g *group) ask(s *stream, w *want, l *link) {
	m := g.m
	w.tries++
	w.due = m.now + 2*m.cfg.Graft
	if w.tries > quickTries {
		w.due = m.now + 8*m.cfg.Graft
	}

	g.build(s) // the nodes below may lack a parent too
	g.graft(s, l, s.span(w.first, w.last), true)
}

// graftOverdue asks for the broadcasts that should have come by now, and gives up those that nobody keeps any more.
func (g *group) graftOverdue() {
	m := g.m
	g.graftAt = never
	g.waiting = slices.DeleteFunc(g.waiting, func(s *stream) bool {
		s.wants = slices.DeleteFunc(s.wants, func(w want) bool {
			if m.now-w.since <= m.cfg.Retain {
				return false
			}

			g.wants--
			g.missed(s.span(w.first, w.last))
			return true
		})

		for i := range s.wants {
			w := &s.wants[i]
			if w.due <= m.now {
				if l := g.holder(w); l != nil {
					g.ask(s, w, l)
				} else {
					w.due = m.now + m.cfg.Heartbeat
				}
			}

			g.graftAt = min(g.graftAt, w.due)
		}

		if len(s.wants) == 0 {
			s.wants = nil
			s.waiting = false
		}

		return !s.waiting
	})
	if len(g.waiting) == 0 {
		g.waiting = nil
	}
}

// holder chooses whom to ask next: those that announced it in turns. If they fail, the other neighbours get turns
// too, because a want remembers only some of its holders, and a holder may have only a part of it.
func (g *group) holder(w *want) *link {
	var holders []*link
	for _, id := range w.holders {
		if l := g.link(id); l != nil {
			holders = append(holders, l)
		}
	}

	switch {
	case len(g.links) == 0:
		return nil
	case len(holders) == 0 || w.tries >= quickTries && w.tries%2 == 0:
		return g.links[g.m.rand.IntN(len(g.links))]
	case w.tries >= quickTries:
		return holders[w.tries/2%len(holders)]
	}

	return holders[w.tries%len(holders)]
}
