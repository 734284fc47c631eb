package link

import (
	"context"
	"hash/maphash"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A goroutine costs several times as much as a short turn. So one-way calls that would take turns at a grain anyway stand
// in its tray, and one goroutine, a courier, makes them one after the other. Then it takes another tray.
//
// No tray waits for the calls of another: while a tray lacks a courier, a spare one has been started.
//
// A tray closes when its first call is about to wait, or when the others have stood for tuning.TrayTime. Each call then
// gets a goroutine, and waits at the grain like any other: within the grain's bounds, and until its own deadline.

// trays are a part of an outbox's trays. No other lock is taken under mu.
type trays struct {
	mu          sync.Mutex
	all         map[uint64]*tray // by the hash of the grain
	first, last *tray            // of those that lack a courier
	spare       bool             // a courier was started, and has not taken a tray yet
	sweeping    bool             // a sweep is due
	sweeps      uint32
	_           [96]byte // a cache line of its own
}

// tray has the calls to one grain that have not begun. The lock of its trays guards it.
type tray struct {
	outbox      *Outbox
	hash        uint64
	first, last *letter
	next        *tray // that lacks a courier
	taken       bool  // by a courier
	closed      bool  // it takes no more calls
}

var traySeed = maphash.MakeSeed()

func (o *Outbox) traysOf(hash uint64) *trays { return &o.trays[hash%uint64(len(o.trays))] }

// Queue is Send for a call that shares its grain's turn with no other. Deliver makes it.
func (o *Outbox) Queue(ctx context.Context, by view.Grant, to wire.ID, inv wire.Invocation) error {
	size, err := o.weigh(ctx, to, inv)
	if err != nil {
		return err
	}
	calls, bytes := o.bounds()
	deadline, err := o.Admit(ctx, size, calls, bytes)
	if err != nil {
		return notAdmitted(to, inv, err)
	}
	o.put(&letter{TimeLimit: TimeLimit{Parent: o.Life(), At: deadline}, by: by, to: to, inv: inv, size: size, values: wire.ValuesOf(ctx)})
	return nil
}

func (o *Outbox) put(l *letter) {
	hash := maphash.Comparable(traySeed, l.to)
	s := o.traysOf(hash)
	s.mu.Lock()
	defer s.unlock()
	in := s.all[hash]
	if in == nil {
		in = &tray{outbox: o, hash: hash}
		s.open(in)
	} else {
		s.sweepLater()
	}
	if in.first == nil {
		in.first = l
	} else {
		in.last.next = l
	}
	in.last, l.tray, l.since = l, in, s.sweeps
}

// unlock unlocks mu, and starts a spare courier if one is needed.
func (s *trays) unlock() {
	start := s.first != nil && !s.spare
	s.spare = s.spare || start
	s.mu.Unlock()
	if start {
		go s.courier()
	}
}

// open adds a tray; mu is held.
func (s *trays) open(in *tray) {
	if s.all == nil {
		s.all = map[uint64]*tray{}
	}
	if s.first == nil {
		s.first = in
	} else {
		s.last.next = in
	}
	s.all[in.hash], s.last = in, in
}

// close removes a tray, and gives each call that is left in it a goroutine; mu is held.
func (s *trays) close(in *tray) {
	if in.closed {
		return
	}
	in.closed = true
	delete(s.all, in.hash)
	for in.first != nil {
		go in.pop().deliver()
	}
}

func (in *tray) pop() *letter {
	l := in.first
	if in.first, l.next = l.next, nil; in.first == nil {
		in.last = nil
	}
	return l
}

func (in *tray) close() {
	s := in.outbox.traysOf(in.hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.close(in)
}

// courier makes calls until its tray is empty and no other lacks a courier.
func (s *trays) courier() {
	actor.DeepStack()
	l := s.next(nil)
	defer func() {
		if l != nil { // the method has ended the goroutine
			l.tray.close()
		}
	}()
	for ; l != nil; l = s.next(l.tray) {
		l.deliver()
	}
}

// next returns the next call for the courier of a tray, or nil. The spare courier has no tray.
func (s *trays) next(in *tray) *letter {
	s.mu.Lock()
	defer s.unlock()
	switch {
	case in == nil:
		s.spare = false
	case in.first != nil:
		return in.pop()
	default:
		s.close(in)
	}
	if in = s.first; in == nil {
		return nil
	}
	s.first, in.next, in.taken = in.next, nil, true
	return in.pop()
}

// sweepLater is called while a call stands behind another; mu is held.
func (s *trays) sweepLater() {
	if !s.sweeping {
		s.sweeping = true
		time.AfterFunc(tuning.Get().TrayTime/2, s.sweep)
	}
}

// sweep closes the trays in which a call has stood since the last sweep. Those that lack only a processor stay.
func (s *trays) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweeping = false
	for _, in := range s.all {
		switch {
		case in.first == nil:
		case in.taken && in.first.since != s.sweeps:
			s.close(in)
		default:
			s.sweepLater()
		}
	}
	s.sweeps++
}
