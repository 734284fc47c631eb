package host

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// This file finds out whether a link is cut off from its sources, so that a copy can fall back to a local instance
// (fallback.go). A link is cut off if the silo of its instance does not answer, or if that instance says that one of its own
// inputs is cut off. Only links to nodes whose sources are on every silo are probed.

// reach says whether the instances upstream of a link can be reached. It uses atomics, because the link's lock is held while
// an operator works.
type reach struct {
	heard  atomic.Int64 // UnixNano
	cutOff atomic.Bool
	choice atomic.Uint64 // see peers.nearby; it changes after each failure
}

func (r *reach) hear(m *message, now time.Time) {
	r.heard.Store(now.UnixNano())
	r.cutOff.Store(m.Cut)
}

func (r *reach) silence(now time.Time) time.Duration {
	return time.Duration(now.UnixNano() - r.heard.Load())
}

// upstream returns where the link's instance is.
func (l *link) upstream() (location, error) {
	t := target{l.node, l.build}
	if siteOf(l.node).local {
		return l.peers.nearby(t, l.sender+l.reach.choice.Load())
	}
	return l.peers.locate(t)
}

// probe runs until ctx ends. Whenever the instance has been silent for too long, probe asks its silo, and sets reach.cutOff
// from the result. An instance that is merely busy is within reach.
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

		l.reach.cutOff.Store(err != nil || answer.Cut)
		if err != nil {
			l.reach.choice.Add(1)
			l.moved()
		}
	}
}

// cutOff says whether an input of an instance is out of reach. It requires no lock.
func (s *operatorInstance) cutOff() bool {
	for i := range s.ports {
		if s.ports[i].link.reach.cutOff.Load() {
			return true
		}
	}

	return false
}
