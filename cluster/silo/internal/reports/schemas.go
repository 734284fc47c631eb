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

// This file answers siloctl schema: which silos run which schema of each kind, and how much data is stored for kinds that no live
// silo declares. Counting that data reads all of it, so the count runs in the background and is cached.

const (
	// countTTL is how long a count of undeclared data is cached while the membership stays the same. Counting reads all such
	// data, and nothing modifies that data.
	countTTL = time.Minute
	// countTimeout is how long a report waits for a count.
	countTimeout = time.Second
)

// undeclaredCount caches the last count of the data that this silo stores for kinds that it does not declare.
type undeclaredCount struct {
	mu         sync.Mutex
	viewNumber uint64
	startedAt  time.Time
	done       chan struct{} // closed when the count has finished
	counts     []link.ReportUndeclared
}

// reportSchema returns the encoding of a link.ReportSchema.
func (s *Reporter) reportSchema(ctx context.Context) []byte {
	// known is this silo's copy of the cluster's record of builds: each kind's schemas from the builds that have run, and the
	// last build of each store.
	known, _ := s.Judge.Kept()
	t := s.Self.Views.Current()
	var r link.ReportSchema
	for _, name := range slices.Sorted(maps.Keys(known.Kinds)) {
		kind := link.ReportKind{Name: name, Schemas: len(known.Kinds[name].Schemas)}
		if schemasRun := known.Ran(name); len(schemasRun) > 0 {
			kind.Is = string(schemasRun[len(schemasRun)-1].Is)
		}

		kindCategory := wire.Sort(kind.Is)
		if kindCategory == "" && s.Kinds[name].Grain() != nil {
			kindCategory = wire.IsGrain
		}

		kind.Running = declaringSilos(known, t, name, kindCategory)
		r.Kinds = append(r.Kinds, kind)
	}

	counts, counting := s.undeclared(ctx, t)

	// The counts cover the kinds that this build lacks. Omit the kinds that another live silo may declare.
	for _, u := range counts {
		kindCategory := wire.IsGrain
		if u.Variables > 0 {
			kindCategory = wire.IsVariable
		}
		if len(declaringSilos(known, t, u.Kind, kindCategory)) == 0 {
			r.Undeclared = append(r.Undeclared, u)
		}
	}

	r.Counting = counting
	b, _ := json.Marshal(r) // cannot fail: only numbers and strings
	return b
}

// declaringSilos returns the addresses of the live members that may declare a kind, grouped by the IDs of their schemas. The
// empty ID groups the members whose builds may have the kind, but have no schema for it.
func declaringSilos(known builds.Known, t *view.Table, name string, kindCategory wire.Sort) map[string][]string {
	addrs := map[string][]string{}
	for _, m := range t.Living() {
		if kindSchema, mayHave := known.Of(m.ID, schema.Kind{KindSchema: wire.KindSchema{Name: name, Is: kindCategory}}, t); kindSchema != nil {
			addrs[kindSchema.ID()] = append(addrs[kindSchema.ID()], m.Addr)
		} else if mayHave {
			addrs[""] = append(addrs[""], m.Addr)
		}
	}

	return addrs
}

// undeclared returns the most recent count of undeclared data. counting reports whether a newer count is in progress.
func (s *Reporter) undeclared(ctx context.Context, t *view.Table) (counts []link.ReportUndeclared, counting bool) {
	c := &s.undeclaredCount
	c.mu.Lock()
	if c.done == nil || lifetime.IsClosed(c.done) && (c.viewNumber != t.Number || time.Since(c.startedAt) > countTTL) {
		done := make(chan struct{})
		c.viewNumber = t.Number
		c.startedAt = time.Now()
		c.done = done

		go func() { // the goroutine ends when the count is finished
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
	case <-time.After(countTimeout):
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
				set, _ := wire.ReminderCodec.Decode(w.Value) // a value that cannot be decoded is not counted
				u.Reminders += len(set)
			case len(w.Value) > 0:
				u.States++
			}

			counts[kind] = u
			return true
		})
		if err != nil { // this replica has shut down; other replicas count the ledger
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

// countVariables adds this silo's undeclared variables to counts. The field Firsts counts the variables whose first live replica
// is on this silo, so that its sum over all silos counts each variable once.
func (s *Reporter) countVariables(t *view.Table, counts map[string]link.ReportUndeclared) {
	var last wire.ID
	_ = s.Variables.Undeclared(func(id wire.ID, _ []byte) error { // it fails only if the silo stops
		if id == last { // Undeclared calls this function once for each stored record of a variable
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
