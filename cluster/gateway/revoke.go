package gateway

import (
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The application takes rights away by Silo.Revoke and Silo.Recheck. Each silo then gets an order, and calls a method of
// this file. EndSessions closes a principal's sessions. Recheck stops sending one variable or view until the hook has
// allowed it again. Both must also catch a login or a hook whose check began before the order: see revocations, and
// errDoubted.

var errRevoked = errors.New("the application has revoked the sessions of this principal")

// revocations numbers the calls of EndSessions. A login notes count before it is checked, and is not admitted if its
// principal's entry is higher afterwards. Host.mu guards it.
type revocations struct {
	count uint64
	last  map[string]uint64 // by principal, the count at its last revocation; only recent ones
}

// revocationCount is what a login notes before it is checked. The host may be nil.
func (h *Host) revocationCount() uint64 {
	if h == nil {
		return 0
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.revoked.count
}

// EndSessions ends the sessions of a principal, also those that are about to begin, and the observers that it could resume.
func (h *Host) EndSessions(principal string) {
	h.endSessions(principal)
	for _, p := range h.Parts {
		if c, ok := p.(*Clients); ok {
			c.observerProxies.revoke(principal)
		}
	}
}

func (h *Host) endSessions(principal string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := &h.revoked
	if r.last == nil {
		r.last = map[string]uint64{}
	}
	r.count++
	count := r.count
	r.last[principal] = count
	time.AfterFunc(2*greetingTime, func() { // A login that takes so long gets no welcome.
		h.mu.Lock()
		defer h.mu.Unlock()
		if r.last[principal] == count {
			delete(r.last, principal)
		}
	})
	for g := range h.guests {
		if g.Principal == principal {
			g.Session.Close(errRevoked)
		}
	}
}

// RenewTickets has the devices of a principal get another ticket, and all that have friends the new revocations.
func (h *Host) RenewTickets(principal string) {
	for _, p := range h.Parts {
		switch part := p.(type) {
		case *Peers:
			part.renew(principal)
		case *Holds:
			part.announceBulletin()
		}
	}
}

// Recheck calls the method Recheck of each part that has one: for a variable and the views that are computed from it, or for
// a view. The part sends no later change to a guest before the hook was asked again.
func (h *Host) Recheck(id wire.ID) {
	// For a while, hooks about these read all replicas (written.go), and so see the change that has ended the right. The
	// name of a group stands for its whole view too.
	view, _ := wire.SplitGroup(id.Kind())
	h.rechecked.addAll(wire.WrittenOf(id) | wire.WrittenOf(wire.NewID(view, "")))
	for _, p := range h.Parts {
		part, ok := p.(interface{ Recheck(wire.ID) })
		if !ok {
			continue
		}
		part.Recheck(id)
		if views, ok := p.(*Views); ok {
			for name, k := range views.kinds {
				if n := k.Node(); n != nil && name != id.Kind() && derives(n.Bound.Spec(), id.Kind()) {
					h.rechecked.add(wire.NewID(name, ""))
					part.Recheck(wire.NewID(name, ""))
				}
			}
		}
	}
}

// derives says whether an operator is computed from a variable or a family.
func derives(s *flow.Spec, variable string) bool {
	return s != nil && (s.Source == variable || slices.ContainsFunc(s.Inputs, func(in *flow.Spec) bool { return derives(in, variable) }))
}

// errDoubted says that the verdict on a hold may be older than a recheck.
var errDoubted = errors.New("the variable is to be authorized again")

// Recheck stops sending a variable, and the records of the processes that run for it. The devices fetch them again, and each
// fetch asks the hook. So a slow hook prolongs nobody's right.
func (h *Holds) Recheck(variable wire.ID) {
	ids := []wire.ID{variable}
	for name, k := range h.config.Kinds {
		if p := k.Process(); p != nil && p.Of == variable.Kind() {
			ids = append(ids, wire.NewID(record.Name, record.Key(name, variable.Key())))
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for d := range h.holders {
		d.relist(variable)
	}
	for _, id := range ids {
		for d := range h.holders {
			one := d.held.Get(id)
			if one == nil {
				continue
			}
			// A hold that is not allowed yet has a fetch under way. Doubted makes that fetch ask the hook again.
			if one.doubted = true; one.allowed {
				h.of.remove(one)
				one.allowed = false
				d.backlog.Stale = append(d.backlog.Stale, id)
				d.flushSoon()
			}
		}
		h.dropUnheld(id)
	}
}
