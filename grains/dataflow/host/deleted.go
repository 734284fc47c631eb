package host

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// When a variable is deleted, its elements leave the views, and the processes of its key retire. Each takes back what it has
// assigned, and deletes its records. The record of its outputs goes last. Its deletion tells all silos that the process is
// done. After a crash that record names the key. For a process that acts, a silo finds its other records and repeats the deletion.

func (h *Host) isDeleted(id wire.ID) bool { return h.config.IsDeleted != nil && h.config.IsDeleted(id) }

// putOfVariable takes what Variables.Watch tells.
func (q *intake) putOfVariable(id wire.ID, delta []byte) {
	if delta != nil {
		q.put(id.Key(), delta)
		return
	}
	q.mu.Lock()
	q.items = append(q.items, novelty{key: id.Key(), came: time.Now(), deleted: true})
	q.mu.Unlock()
	q.rouse()
}

// deletions returns what a full intake has to keep, because no state says it.
func deletions(items []novelty) []novelty {
	return slices.Concat(slices.DeleteFunc(items, func(n novelty) bool { return !n.deleted }))
}

// drop takes a deleted variable out of a source. It is called with the lock held.
func (s *station) drop(key string) (batch []byte) {
	if feed, ok := s.source.(flow.ReplacingFeed); ok {
		batch, _ = feed.Replace(key, s.host.kinds[s.node.Source].Variable().Lattice.New().State()) // it has nothing of a key that it refuses
	}
	s.unread.note(key, nil)
	return batch
}

// RecordsOf returns what the processes of a variable's key delete when they retire: variables, and the owners of states.
func (h *Host) RecordsOf(id wire.ID) (variables, owners []wire.ID) {
	for _, p := range h.scheduler.of[id.Kind()] {
		variables, owners = append(variables, p.records(id.Key())...), append(owners, wire.NewID(p.name, id.Key()))
	}
	return variables, owners
}

// Unretired returns the records that the processes of a family have yet to delete, for the deleted keys that this silo knows.
func (h *Host) Unretired(family string) (records []wire.ID) {
	h.scheduler.mu.Lock()
	keys := slices.Collect(maps.Keys(h.scheduler.keys[family]))
	h.scheduler.mu.Unlock()
	for _, key := range keys {
		if id := wire.NewID(family, key); h.isDeleted(id) {
			of, _ := h.RecordsOf(id)
			records = append(records, slices.DeleteFunc(of, h.isDeleted)...)
		}
	}
	return records
}

func (p *process) records(key string) (all []wire.ID) {
	for _, name := range []string{p.kind.Progress, p.name} {
		if name != "" {
			all = append(all, wire.NewID(record.Name, record.Key(name, key)))
		}
	}
	return all
}

// noteRecord looks at the variable of a record, if that variable is deleted.
func (s *scheduler) noteRecord(id wire.ID) {
	name, key, _ := record.Split(id.Key())
	for _, p := range s.processes {
		if of := wire.NewID(p.kind.Of, key); (p.name == name || p.kind.Progress == name) && s.host.isDeleted(of) {
			s.variableChanged(of, nil)
		}
	}
}

// dropRetired forgets the key of a deleted variable, if all its processes have retired. The caller holds the lock.
func (s *scheduler) dropRetired(id wire.ID) {
	if !s.host.isDeleted(id) {
		return
	}
	if records, _ := s.host.RecordsOf(id); len(slices.DeleteFunc(records, s.host.isDeleted)) > 0 {
		return
	}
	delete(s.keys[id.Kind()], id.Key())
	for _, p := range s.of[id.Kind()] {
		if j := p.jobs[id.Key()]; j != nil {
			s.remove(j)
		}
	}
}

// retire is the run for a deleted variable.
func (t *turn) retire(ctx context.Context) error {
	p, key := t.job.p, t.job.key
	records := slices.DeleteFunc(p.records(key), t.s.host.isDeleted)
	if len(records) == 0 {
		return nil
	}
	entries, err := record.Read(wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Level = wire.Majority }), t.engine, p.name, key)
	if err == nil {
		err = record.TakeBack(ctx, t, entries)
	} else if t.s.host.config.CheckID(wire.NewID(record.Name, record.Key(p.name, key))) != nil {
		err = nil // the key is too long to have a record
	}
	if err == nil && p.kind.Acts {
		if _, err = t.Load(ctx); err == nil && t.version != "" {
			err = t.Save(ctx, nil)
		}
	}
	for i := 0; i < len(records) && err == nil; i++ {
		err = fenced{t.engine, t}.DeleteVariable(ctx, records[i])
	}
	return err
}

// IsDeleted is for triggers and invariants.
func (t *turn) IsDeleted(variable wire.ID) bool { return t.s.host.isDeleted(variable) }

// forgetDeleted takes deleted variables off the record of a job. The job runs again when another one there is deleted.
func (t *turn) forgetDeleted(ctx context.Context) (err error) {
	s, j := t.s, t.job
	if j.p.kind.Acts || j.p.kind.Stays || s.host.config.IsDeleted == nil {
		return nil
	}
	if j.outputs == nil { // it has assigned nothing on this silo
		recorded := false
		err = s.host.variables.ReadCopy(wire.NewID(record.Name, record.Key(j.p.name, j.key)), func(o wire.Object) { recorded = o.Hash() != 0 })
		if recorded {
			j.outputs, err = record.Read(ctx, t.engine, j.p.name, j.key)
		}
	} else if !t.hasRead { // a former silo may have added entries
		_, _, err = t.Outputs(ctx, wire.ID{})
	}
	deleted, some := map[wire.ID]bool{}, false
	for entry := range j.outputs {
		id, _, _ := record.Element(entry)
		if _, seen := deleted[id]; !seen {
			s.mu.Lock()
			note(s, j, id, struct{}{}, j.read.outputs, j.fresh.outputs, s.byOutput)
			s.mu.Unlock()
			deleted[id] = s.host.isDeleted(id)
			some = some || deleted[id]
		}
	}
	if !some {
		return err
	}
	err = t.removeEntries(ctx, func(entry string) bool { // it needs no lease: nobody uses these entries
		id, _, _ := record.Element(entry)
		return deleted[id]
	})
	if err != nil {
		j.outputs = nil // the next run reads what is left
	}
	return err
}

// DeleteVariable implements wire.VariableDeleter.
func (f fenced) DeleteVariable(ctx context.Context, variable wire.ID) error {
	if err := f.turn.may(); err != nil {
		return err
	}
	return wire.DeleteVariable(ctx, f.engine, variable)
}

// KeysToDelete implements wire.VariableDeleter.
func (f fenced) KeysToDelete(ctx context.Context, prefix wire.ID) ([]string, error) {
	return wire.KeysToDelete(ctx, f.engine, prefix)
}
