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

// This file handles the deletion of a variable. The ingress takes the variable's elements out of the views, and each process
// of the variable's key retires: in a last run (turn.retire) it removes the elements that it has assigned, and deletes its
// records. The record of its outputs is deleted last, and that tells all silos that the process is done. After a crash, that
// record still names the key, so the scheduler tries again (noteRecord). For a process with an action (ProcessKind.Acts), a
// silo finds its other records and repeats the deletion.
//
// A variable that a process writes to may be deleted too. Then the job runs again, and drops that variable's entries from
// its record (forgetDeleted).

func (h *Host) isDeleted(id wire.ID) bool { return h.config.IsDeleted != nil && h.config.IsDeleted(id) }

// putOfVariable is the callback of Variables.Watch. A nil delta says that the variable was deleted.
func (q *changeQueue) putOfVariable(id wire.ID, delta []byte) {
	if delta != nil {
		q.put(id.Key(), delta)
		return
	}

	q.mu.Lock()
	q.items = append(q.items, novelty{key: id.Key(), came: time.Now(), deleted: true})
	q.mu.Unlock()

	q.signal()
}

// deletions returns the deletions among items. A queue that overflows keeps them, because reading all states again would not
// show them.
func deletions(items []novelty) []novelty {
	return slices.Concat(slices.DeleteFunc(items, func(n novelty) bool { return !n.deleted }))
}

// drop takes a deleted variable out of a source. It is called with the lock held.
func (s *operatorInstance) drop(key string) (batch []byte) {
	if feed, ok := s.source.(flow.ReplacingFeed); ok {
		// an error is harmless: the feed has no elements of a key that it refuses
		batch, _ = feed.Replace(key, s.host.kinds[s.node.Source].Variable().Lattice.New().State())
	}

	s.unread.note(key, nil)
	return batch
}

// RecordsOf returns what the processes of a variable's key delete when they retire: variables, and the owners of states.
func (h *Host) RecordsOf(id wire.ID) (variables, owners []wire.ID) {
	for _, p := range h.scheduler.of[id.Kind()] {
		variables = append(variables, p.records(id.Key())...)
		owners = append(owners, wire.NewID(p.name, id.Key()))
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

// records returns the variables in which the process keeps records for a key: the progress of a move, if it is one, and then
// the record of its outputs.
func (p *process) records(key string) (all []wire.ID) {
	for _, name := range []string{p.kind.Progress, p.name} {
		if name != "" {
			all = append(all, wire.NewID(record.Name, record.Key(name, key)))
		}
	}

	return all
}

// noteRecord is given the id of a record. If the variable of the record's key is deleted, it queues that key's jobs, so that
// they retire.
func (s *scheduler) noteRecord(id wire.ID) {
	name, key, _ := record.Split(id.Key())
	for _, p := range s.processes {
		if of := wire.NewID(p.kind.Of, key); (p.name == name || p.kind.Progress == name) && s.host.isDeleted(of) {
			s.variableChanged(of, nil)
		}
	}
}

// dropRetired forgets the key of a deleted variable, if all its processes have retired, which means that their records are
// deleted. The caller holds the lock.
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

// retire is the run of a job whose variable is deleted. It removes what the job has assigned, clears the state of its
// action, and deletes its records.
func (t *turn) retire(ctx context.Context) error {
	p := t.job.p
	key := t.job.key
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
		// Clear the durable record of the action (fenced.go), if there is one.
		_, err = t.Load(ctx)
		if err == nil && t.version != "" {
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

// forgetDeleted comes after a successful run. It removes from the job's record the entries of output variables that are
// deleted. It also notes the other output variables, so that the job runs again when one of them is deleted.
func (t *turn) forgetDeleted(ctx context.Context) (err error) {
	s := t.s
	j := t.job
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
		// Outputs reads the whole record into j.outputs, whichever variable it is asked about.
		_, _, err = t.Outputs(ctx, wire.ID{})
	}

	deleted := map[wire.ID]bool{}
	some := false
	for entry := range j.outputs {
		id, _, _ := record.Element(entry)
		if _, seen := deleted[id]; !seen {
			s.mu.Lock()

			// Note the dependency before asking, so that a deletion in between is not missed.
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
