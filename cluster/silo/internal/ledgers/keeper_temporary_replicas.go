package ledgers

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A silo keeps the files of a replica that has moved away, and only newer entries can replace its log. An erasure (siloctl erase)
// must replace those files too. So for an erasure, the silo asks the ledger's leader to add it as a temporary non-voting replica,
// and remains one for as long as it repeats that request. Package operations requests these replicas with Set.Visit, and the
// leader calls nextChange.

// temporaryTTL is how long one such request stays valid.
const temporaryTTL = 3 * time.Second

// temporaryRequests holds the silos that have asked for a temporary replica. The zero value is empty.
type temporaryRequests struct {
	mu          sync.Mutex
	requestedAt map[view.SiloID]time.Time
}

func (v *temporaryRequests) add(id view.SiloID) {
	v.mu.Lock()
	defer v.mu.Unlock()

	if v.requestedAt == nil {
		v.requestedAt = map[view.SiloID]time.Time{}
	}

	v.requestedAt[id] = time.Now()
}

func (v *temporaryRequests) active() []view.SiloID {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.requestedAt, func(_ view.SiloID, requestedAt time.Time) bool { return time.Since(requestedAt) > temporaryTTL })
	return slices.Sorted(maps.Keys(v.requestedAt))
}

// Visit returns a replica of each ledger for which this silo has files, and requests temporary replicas where needed. The
// replicas stay until ctx ends. ctx must end before the incarnation does.
func (s *Set) Visit(ctx context.Context) ([]*Replica, error) {
	var onDisk []int
	for number := 1; number <= s.Layout.Count && s.Dir.Path != ""; number++ {
		if s.Self.Store.Keeps(PartOf(number)) { // this silo has, or once had, a replica of that ledger
			onDisk = append(onDisk, number)
		}
	}

	go func() {
		for repeat := len(onDisk) > 0; repeat; repeat = backoff.Sleep(ctx, temporaryTTL/6) {
			for _, m := range s.Self.Views.Current().Living() { // any silo may become the leader
				for i := 0; i < len(onDisk) && m.ID != s.Self.ID; i++ {
					s.sendOpenRequest(m.ID, onDisk[i], 0) // version 0 requests a temporary replica
				}
			}
		}
	}()

	for start := time.Now(); ; {
		all := s.All()
		missing := slices.IndexFunc(onDisk, func(number int) bool {
			return !slices.ContainsFunc(all, func(r *Replica) bool { return r.Number == number })
		})
		if missing < 0 {
			return all, nil
		}
		if time.Since(start) > link.DefaultTimeout || !backoff.Sleep(ctx, membership.GovernEvery) {
			return nil, fmt.Errorf("it has old files of ledger %d, whose leader has not added it as a temporary replica: see siloctl status", onDisk[missing])
		}
	}
}

// Arrivals returns a counter that increases whenever this incarnation opens a replica, or a replica receives a snapshot. Either
// may bring erased bytes back, so an erasure checks that the counter has not changed.
func (s *Set) Arrivals() (n uint64) {
	for _, r := range s.All() {
		n += r.Group.Restores()
	}
	return n + s.opensAndRestores.Load()
}

// nextChange is like r.Next, for a ledger that has temporary replicas. They get no vote, and delay no other change. r.Next would
// remove a replica that the placement does not include, so the temporary non-voting replicas are hidden from it. A missing
// temporary replica is added only when r.Next has nothing to do.
func nextChange(r view.Roster, temporary []view.SiloID) (view.VoterChange, bool) {
	all := r.Servers
	temporary = slices.DeleteFunc(temporary, func(id view.SiloID) bool { return slices.Contains(r.Wanted, id) })
	r.Servers = slices.DeleteFunc(slices.Clone(all), func(s view.Server) bool { return !s.Voting && slices.Contains(temporary, s.ID) })

	if c, ok := r.Next(); ok {
		return c, true
	}

	for _, id := range temporary {
		if m, ok := r.Table.Member(id); ok && m.Alive() && !slices.ContainsFunc(all, func(s view.Server) bool { return s.ID == id }) {
			return view.VoterChange{Op: view.AddServer, ID: id, Addr: r.Addr(m)}, true
		}
	}

	return view.VoterChange{}, false
}
