package host

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// reach is whether the stations behind a link can be reached. It has no lock, because a link's is held while an operator works.
type reach struct {
	heard  atomic.Int64 // UnixNano
	cut    atomic.Bool
	choice atomic.Uint64 // see peers.nearby; it changes after each failure
}

func (r *reach) hear(m *message, now time.Time) {
	r.heard.Store(now.UnixNano())
	r.cut.Store(m.Cut)
}

func (r *reach) silence(now time.Time) time.Duration {
	return time.Duration(now.UnixNano() - r.heard.Load())
}

// upstream returns where the link's station is.
func (l *link) upstream() (spot, error) {
	t := target{l.node, l.build}
	if siteOf(l.node).local {
		return l.peers.nearby(t, l.sender+l.reach.choice.Load())
	}
	return l.peers.place(t)
}

// probe asks the silo of a silent station, until ctx ends. A station that is merely busy is within reach.
func (l *link) probe(ctx context.Context) {
	l.reach.hear(&message{}, l.peers.now())
	for backoff.Sleep(ctx, l.timing.beat) {
		l.peers.views.Lull.Await(ctx.Done())
		if l.reach.silence(l.peers.now()) < l.timing.silence {
			continue
		}
		at, err := l.upstream()
		var answer *message
		if err == nil {
			bounded, cancel := context.WithTimeout(ctx, l.timing.silence/2)
			answer, err = l.peers.ask(bounded, at, message{Type: askReach})
			cancel()
		}
		if l.reach.cut.Store(err != nil || answer.Cut); err != nil {
			l.reach.choice.Add(1)
			l.moved()
		}
	}
}

// cut says whether an input of a station is out of reach. It requires no lock.
func (s *station) cut() bool {
	for i := range s.ports {
		if s.ports[i].link.reach.cut.Load() {
			return true
		}
	}
	return false
}
