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

// A silo keeps the files of a replica that has moved away, and only newer entries can replace its log. An erasure must
// replace those files too. So for an erasure the silo visits the ledger: it asks the leader to add it as a replica without a
// vote, and stays one for as long as it repeats that request. Package operations calls Visit, and the leader calls nextWith.

// visitTime is how long one such request counts.
const visitTime = 3 * time.Second

// visitors are the silos that have asked. The zero value has none.
type visitors struct {
	mu    sync.Mutex
	asked map[view.SiloID]time.Time
}

func (v *visitors) add(id view.SiloID) {
	v.mu.Lock()
	defer v.mu.Unlock()

	if v.asked == nil {
		v.asked = map[view.SiloID]time.Time{}
	}

	v.asked[id] = time.Now()
}

func (v *visitors) now() []view.SiloID {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.asked, func(_ view.SiloID, at time.Time) bool { return time.Since(at) > visitTime })
	return slices.Sorted(maps.Keys(v.asked))
}

// Visit returns a replica of each ledger of which this silo has files. They stay until ctx ends, which it must before the
// incarnation does.
func (s *Set) Visit(ctx context.Context) ([]*Replica, error) {
	var kept []int
	for number := 1; number <= s.Layout.Count && s.Dir.Path != ""; number++ {
		if s.Self.Store.Keeps(PartOf(number)) {
			kept = append(kept, number)
		}
	}

	go func() {
		for again := len(kept) > 0; again; again = backoff.Sleep(ctx, visitTime/6) {
			for _, m := range s.Self.Views.Current().Living() { // any may come to lead
				for i := 0; i < len(kept) && m.ID != s.Self.ID; i++ {
					s.recall(m.ID, kept[i], 0) // version 0 asks to be a visitor
				}
			}
		}
	}()

	for began := time.Now(); ; {
		all := s.All()
		lacking := slices.IndexFunc(kept, func(number int) bool {
			return !slices.ContainsFunc(all, func(r *Replica) bool { return r.Number == number })
		})
		if lacking < 0 {
			return all, nil
		}
		if time.Since(began) > link.DefaultTimeout || !backoff.Sleep(ctx, membership.GovernEvery) {
			return nil, fmt.Errorf("it has old files of ledger %d, whose leader does not take it back: see siloctl status", kept[lacking])
		}
	}
}

// Arrivals grows whenever this incarnation opens a replica, or one gets a snapshot. Either may bring erased bytes back, so
// an erasure checks that the number has not changed.
func (s *Set) Arrivals() (n uint64) {
	for _, r := range s.All() {
		n += r.Group.Restores()
	}
	return n + s.arrivals.Load()
}

// nextWith is r.Next for a ledger that has visitors. They get no vote, and hold up no other change. r.Next would remove a
// replica that the placement does not want, so the visitors without a vote are hidden from it. A missing visitor is added
// only when r.Next has nothing to do.
func nextWith(r view.Roster, visitors []view.SiloID) (view.VoterChange, bool) {
	all := r.Servers
	visitors = slices.DeleteFunc(visitors, func(id view.SiloID) bool { return slices.Contains(r.Wanted, id) })
	r.Servers = slices.DeleteFunc(slices.Clone(all), func(s view.Server) bool { return !s.Voting && slices.Contains(visitors, s.ID) })

	if c, ok := r.Next(); ok {
		return c, true
	}

	for _, id := range visitors {
		if m, ok := r.Table.Member(id); ok && m.Alive() && !slices.ContainsFunc(all, func(s view.Server) bool { return s.ID == id }) {
			return view.VoterChange{Op: view.AddServer, ID: id, Addr: r.Addr(m)}, true
		}
	}

	return view.VoterChange{}, false
}
