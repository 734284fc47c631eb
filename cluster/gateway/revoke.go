package gateway

import (
	"errors"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The application revokes permissions with Silo.Revoke and Silo.Recheck. Each silo then receives a command, and calls a method in
// this file. EndSessions closes a principal's sessions. Recheck stops sending one variable or view until the authorization hook has
// allowed it again. Both must also catch a login or a hook whose check began before the command: see revocations and errRechecked.

var errRevoked = errors.New("the application has revoked the sessions of this principal")

// revocations numbers the calls of EndSessions. A login reads count before it is checked, and is not admitted if its principal's
// entry is higher afterwards. Host.mu guards it.
type revocations struct {
	count uint64
	last  map[uint64]uint64 // by the hash of a principal, the count at its last revocation; only recent ones
}

// revocationCount returns the count that a login reads before it is checked. The host may be nil.
func (h *Host) revocationCount() uint64 {
	if h == nil {
		return 0
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	return h.revoked.count
}

// revokedSince reports whether a principal was revoked since r.count had the given value.
func (r *revocations) revokedSince(principal string, count uint64) bool {
	return max(r.last[HashOf(principal)], r.last[allPrincipals]) > count
}

// HashOf returns the hash that represents a name in the revocations that linked regions store. Two names with the same hash are
// revoked together, which only costs one of them a new session.
func HashOf(name string) uint64 { return max(xxh3.HashString(name), allPrincipals+1) }

// allPrincipals is the hash value that represents all principals.
const allPrincipals = 0

// EndSessions ends the sessions of a principal, including those that are about to begin, and the observers that it could resume.
func (h *Host) EndSessions(principal string) { h.EndHashed(map[uint64]bool{HashOf(principal): true}) }

// EndAllSessions is EndSessions for all principals.
func (h *Host) EndAllSessions() { h.EndHashed(map[uint64]bool{allPrincipals: true}) }

// EndHashed is EndSessions for the principals with the given hashes. It retains the map.
func (h *Host) EndHashed(hashes map[uint64]bool) {
	isRevoked := func(principal string) bool { return hashes[allPrincipals] || hashes[HashOf(principal)] }
	h.endSessions(hashes, isRevoked)

	for _, p := range h.Parts {
		if c, ok := p.(*Clients); ok {
			c.observerProxies.revoke(isRevoked)
		}
	}
}

func (h *Host) endSessions(hashes map[uint64]bool, isRevoked func(principal string) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	r := &h.revoked
	if r.last == nil {
		r.last = map[uint64]uint64{}
	}

	r.count++
	count := r.count
	for hash := range hashes {
		r.last[hash] = count
	}

	time.AfterFunc(2*helloTimeout, func() { // A login that takes this long is not admitted.
		h.mu.Lock()
		defer h.mu.Unlock()

		for hash := range hashes {
			if r.last[hash] == count {
				delete(r.last, hash)
			}
		}
	})

	for g := range h.nodes {
		if isRevoked(g.Principal) {
			g.Session.Close(errRevoked)
		}
	}
}

// RenewTickets makes the devices of a principal get a new ticket, the secret by which peers trust each other. It also makes all
// devices with friends fetch the new revocation list for grants, their signed permissions.
func (h *Host) RenewTickets(principal string) {
	for _, p := range h.Parts {
		switch part := p.(type) {
		case *Peers:
			part.renew(principal)
		case *Holds:
			part.announceRevocations()
		}
	}
}

// Recheck calls the method Recheck of each part that has one: for a variable and the views that are computed from it, or for
// a view. The part sends no later change to a node before the hook was asked again.
func (h *Host) Recheck(id wire.ID) {
	// For a while, hooks for these variables and views read all replicas (fresh_reads.go), and so see the change that revoked the
	// permission. If id names a group, the rows of one key of a view, this applies to the whole view too.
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
				if n := k.Node(); n != nil && name != id.Kind() && derivesFrom(n.Bound.Spec(), id.Kind()) {
					h.rechecked.add(wire.NewID(name, ""))
					part.Recheck(wire.NewID(name, ""))
				}
			}
		}
	}
}

// HashedID holds the HashOf of the kind and of the key of a variable or a view.
type HashedID struct{ Kind, Key uint64 }

// RecheckHashed is Recheck for the variables and views among kinds that ids lists. The values of ids are their bits for
// Host.rechecked (wire.WrittenOf).
func (h *Host) RecheckHashed(kinds map[string]wire.Kind, ids map[HashedID]wire.Written) {
	named := map[uint64]string{}
	for name := range kinds {
		named[HashOf(name)] = name
	}

	found := map[wire.ID]bool{}
	for id, written := range ids {
		h.rechecked.addAll(written)
		if name, ok := named[id.Kind]; ok { // Views need only the kind.
			found[wire.NewID(name, "")] = true
		}
	}

	for _, p := range h.Parts {
		if holds, ok := p.(*Holds); ok {
			holds.eachHeld(func(id wire.ID) {
				if _, ok := ids[HashedID{HashOf(id.Kind()), HashOf(id.Key())}]; ok {
					found[id] = true
				}
			})
		}
	}

	for id := range found {
		h.Recheck(id)
	}
}

// eachHeld calls each with the variables that devices hold or have asked for. In place of the record of what a process has written,
// it passes the variable for which the process runs.
func (h *Holds) eachHeld(each func(wire.ID)) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for d := range h.deviceSessions {
		for hld := range d.held.Values() {
			id := hld.id
			if name, key, _ := record.Split(id.Key()); id.Kind() == record.Name && h.config.Kinds[name].Process() != nil {
				id = wire.NewID(h.config.Kinds[name].Process().Of, key)
			}
			each(id)
		}
	}
}

// derivesFrom reports whether an operator is computed from a variable or a family.
func derivesFrom(s *flow.Spec, variable string) bool {
	return s != nil && (s.Source == variable || slices.ContainsFunc(s.Inputs, func(in *flow.Spec) bool { return derivesFrom(in, variable) }))
}

// errRechecked means that the decision on a hold may be older than a recheck.
var errRechecked = errors.New("the variable is to be authorized again")

// Recheck stops sending a variable, and the records of the processes that run for it. The devices fetch them again, and each
// fetch asks the hook. So a slow hook cannot prolong a permission.
func (h *Holds) Recheck(variable wire.ID) {
	ids := []wire.ID{variable}
	for name, k := range h.config.Kinds {
		if p := k.Process(); p != nil && p.Of == variable.Kind() {
			ids = append(ids, wire.NewID(record.Name, record.Key(name, variable.Key())))
		}
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	for d := range h.deviceSessions {
		d.relist(variable)
	}

	for _, id := range ids {
		for d := range h.deviceSessions {
			hld := d.held.Get(id)
			if hld == nil {
				continue
			}

			// A hold that is not allowed yet has a fetch in progress. Setting needsRecheck makes that fetch ask the hook again.
			hld.needsRecheck = true
			if hld.allowed {
				h.byVariable.remove(hld)
				hld.allowed = false
				d.backlog.Stale = append(d.backlog.Stale, id)
				d.flushSoon()
			}
		}

		h.dropUnheld(id)
	}
}
