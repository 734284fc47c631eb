package reports

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file answers siloctl schema: which silos run which schema of each kind, and how much data is stored for kinds that no
// living silo declares. Counting that data reads all of it, so the count runs in the background and is cached.

const (
	// countLife is how long a count of undeclared data is used while the membership stays the same. A count reads all such
	// data, and nothing changes it.
	countLife = time.Minute
	// countWait is how long a report waits for a count.
	countWait = time.Second
)

// undeclaredCount is the last count of what this silo stores of kinds that it does not declare.
type undeclaredCount struct {
	mu     sync.Mutex
	view   uint64
	began  time.Time
	done   chan struct{} // closed when that count has ended
	counts []link.ReportUndeclared
}

// reportSchema returns the encoding of a link.ReportSchema.
func (s *Reporter) reportSchema(ctx context.Context) []byte {
	// k is this silo's copy of the cluster's record: the schemas that have run of each kind, and the last build of each
	// store.
	k, _ := s.Judge.Kept()
	t := s.Self.Views.Current()
	var r link.ReportSchema
	for _, name := range slices.Sorted(maps.Keys(k.Kinds)) {
		kind := link.ReportKind{Name: name, Schemas: len(k.Kinds[name].Schemas)}
		if ran := k.Ran(name); len(ran) > 0 {
			kind.Is = string(ran[len(ran)-1].Is)
		}

		is := wire.Sort(kind.Is)
		if is == "" && s.Kinds[name].Grain() != nil {
			is = wire.IsGrain
		}

		kind.Running = declaring(k, t, name, is)
		r.Kinds = append(r.Kinds, kind)
	}

	counts, counting := s.undeclared(ctx, t)

	// The counts are of the kinds that this build lacks. Those that another living silo may declare are left out.
	for _, u := range counts {
		is := wire.IsGrain
		if u.Variables > 0 {
			is = wire.IsVariable
		}
		if len(declaring(k, t, u.Kind, is)) == 0 {
			r.Undeclared = append(r.Undeclared, u)
		}
	}

	r.Counting = counting
	b, _ := json.Marshal(r) // numbers and texts
	return b
}

// declaring returns the addresses of the living members that may declare a kind, by the IDs of their schemas. The empty ID
// has those whose builds may have the kind, but have no schema of it.
func declaring(k builds.Known, t *view.Table, name string, is wire.Sort) map[string][]string {
	all := map[string][]string{}
	for _, m := range t.Living() {
		if of, has := k.Of(m.ID, schema.Kind{KindSchema: wire.KindSchema{Name: name, Is: is}}, t); of != nil {
			all[of.ID()] = append(all[of.ID()], m.Addr)
		} else if has {
			all[""] = append(all[""], m.Addr)
		}
	}

	return all
}

// undeclared returns the newest count. Counting says that a newer one is under way.
func (s *Reporter) undeclared(ctx context.Context, t *view.Table) (counts []link.ReportUndeclared, counting bool) {
	c := &s.undeclaredCount
	c.mu.Lock()
	if c.done == nil || lifetime.IsClosed(c.done) && (c.view != t.Number || time.Since(c.began) > countLife) {
		done := make(chan struct{})
		c.view = t.Number
		c.began = time.Now()
		c.done = done

		go func() { // it ends by itself
			defer close(done)
			counts := s.countUndeclared(t)
			c.mu.Lock()
			defer c.mu.Unlock()
			c.counts = counts
		}()
	}

	done := c.done
	c.mu.Unlock()

	select {
	case <-done:
	case <-time.After(countWait):
	case <-ctx.Done():
	}

	counting = !lifetime.IsClosed(done)
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.counts, counting
}

func (s *Reporter) countUndeclared(t *view.Table) (all []link.ReportUndeclared) {
	undeclared := commit.Range{Kinds: func(kind string) bool {
		_, declared := s.Kinds[kind]
		return !declared && !ledgers.IsOwnKind(s.Kinds, kind)
	}}

	for _, r := range s.Ledgers.All() {
		counts := map[string]link.ReportUndeclared{}
		err := r.Ledger.Scan(undeclared, func(w commit.Write) bool {
			kind := w.Key.Grain.Kind()
			u := counts[kind]
			switch {
			case w.Key.State == wire.ReminderState:
				set, _ := wire.ReminderCodec.Decode(w.Value) // what cannot be read is not counted
				u.Reminders += len(set)
			case len(w.Value) > 0:
				u.States++
			}

			counts[kind] = u
			return true
		})
		if err != nil { // the replica has ended, and others count
			continue
		}

		if r.Number == 0 {
			s.countVariables(t, counts)
		}

		for kind, u := range counts {
			if u != (link.ReportUndeclared{}) {
				u.Kind = kind
				u.Ledger = r.Number
				all = append(all, u)
			}
		}
	}

	slices.SortFunc(all, func(a, b link.ReportUndeclared) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), a.Ledger-b.Ledger) })
	return all
}

// countVariables adds the undeclared variables of this silo to counts. Firsts counts those whose first living replica is
// here, so that its sum over all silos counts each variable once.
func (s *Reporter) countVariables(t *view.Table, counts map[string]link.ReportUndeclared) {
	var last wire.ID
	_ = s.Variables.Undeclared(func(id wire.ID, _ []byte) error { // it fails only if the silo stops
		if id == last { // Undeclared yields each piece of a variable
			return nil
		}

		last = id
		u, replicas := counts[id.Kind()], t.Replicas(id, view.DefaultReplicas)
		if first := slices.IndexFunc(replicas, func(m view.Member) bool { return m.Alive() }); first >= 0 && replicas[first].ID == s.Self.ID {
			u.Firsts++
		}

		u.Variables++
		counts[id.Kind()] = u
		return s.Life.Err()
	})
}
