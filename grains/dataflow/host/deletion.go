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

// This file handles the deletion of a variable. The ingress (the running instance of the variable's source) removes the variable's
// elements from the views, and each process of the variable's key is finalized: in a last run (runEngine.finalize) it removes the
// elements that it has assigned, and deletes its records. The record of its outputs, which lists those elements, is deleted last,
// which signals to all silos that the process has finished. After a crash, that record still exists and contains the key, so the
// scheduler retries (finalizeIfDeleted). For a process with an action (ProcessKind.Acts), a silo finds the other records of the
// process and repeats the deletion.
//
// A variable that a process writes to may be deleted too. Then the job (one key of that process) runs again, and drops that
// variable's entries from its record (forgetDeleted).

func (h *Host) isDeleted(id wire.ID) bool { return h.config.IsDeleted != nil && h.config.IsDeleted(id) }

// putVariableChange is the callback of Variables.Watch. A nil delta means that the variable was deleted.
func (q *changeQueue) putVariableChange(id wire.ID, delta []byte) {
	if delta != nil {
		q.put(id.Key(), delta)
		return
	}

	q.mu.Lock()
	q.items = append(q.items, novelty{key: id.Key(), queuedAt: time.Now(), deleted: true})
	q.mu.Unlock()

	q.signal()
}

// deletions returns the deletions among items. A queue that overflows keeps them, because reading all states again would not
// show them.
func deletions(items []novelty) []novelty {
	return slices.Concat(slices.DeleteFunc(items, func(n novelty) bool { return !n.deleted }))
}

// dropKey removes a deleted variable from a source. The caller holds s.mu.
func (s *operatorInstance) dropKey(key string) (batch []byte) {
	if feed, ok := s.source.(flow.ReplacingFeed); ok {
		// An error is harmless, because the feed has no elements for a key that it rejects.
		batch, _ = feed.Replace(key, s.host.kinds[s.node.Source].Variable().Lattice.New().State())
	}

	s.unreadable.set(key, nil)
	return batch
}

// RecordsOf returns the records that the processes of a variable's key delete when they are finalized: the IDs of variables, and
// the IDs under which the durable states of actions are stored (see runEngine.stateOwner).
func (h *Host) RecordsOf(id wire.ID) (variables, owners []wire.ID) {
	for _, p := range h.scheduler.processesOf[id.Kind()] {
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
			keyRecords, _ := h.RecordsOf(id)
			records = append(records, slices.DeleteFunc(keyRecords, h.isDeleted)...)
		}
	}

	return records
}

// records returns the variables in which the process keeps records for a key: first the progress of a dataflow.MoveEach, if the
// process is one, and then the record of its outputs.
func (p *process) records(key string) (ids []wire.ID) {
	for _, name := range []string{p.kind.Progress, p.name} {
		if name != "" {
			ids = append(ids, wire.NewID(record.Name, record.Key(name, key)))
		}
	}

	return ids
}

// finalizeIfDeleted takes the ID of a record. If the variable of the record's key is deleted, it queues the jobs of that key, so
// that they are finalized.
func (s *scheduler) finalizeIfDeleted(id wire.ID) {
	name, key, _ := record.Split(id.Key())
	for _, p := range s.processes {
		if variable := wire.NewID(p.kind.Of, key); (p.name == name || p.kind.Progress == name) && s.host.isDeleted(variable) {
			s.variableChanged(variable, nil)
		}
	}
}

// dropFinalized forgets the key of a deleted variable, if all its processes have been finalized, which means that their records are
// deleted. The caller holds the lock.
func (s *scheduler) dropFinalized(id wire.ID) {
	if !s.host.isDeleted(id) {
		return
	}
	if records, _ := s.host.RecordsOf(id); len(slices.DeleteFunc(records, s.host.isDeleted)) > 0 {
		return
	}

	delete(s.keys[id.Kind()], id.Key())
	for _, p := range s.processesOf[id.Kind()] {
		if j := p.jobs[id.Key()]; j != nil {
			s.remove(j)
		}
	}
}

// finalize is the run of a job whose variable is deleted. It removes the elements that the job has assigned, clears the state of
// its action, and deletes its records.
func (t *runEngine) finalize(ctx context.Context) error {
	p := t.job.process
	key := t.job.key
	records := slices.DeleteFunc(p.records(key), t.scheduler.host.isDeleted)
	if len(records) == 0 {
		return nil
	}

	entries, err := record.Read(wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Level = wire.Majority }), t.engine, p.name, key)
	if err == nil {
		err = record.TakeBack(ctx, t, entries) // removes the recorded elements from their sets
	} else if t.scheduler.host.config.CheckID(wire.NewID(record.Name, record.Key(p.name, key))) != nil {
		err = nil // the key is too long to have a record
	}

	if err == nil && p.kind.Acts {
		// Clear the durable record of the action (run_engine_fenced.go), if there is one.
		_, err = t.Load(ctx)
		if err == nil && t.recordVersion != "" {
			err = t.Save(ctx, nil)
		}
	}

	for i := 0; i < len(records) && err == nil; i++ {
		err = fencedEngine{t.engine, t}.DeleteVariable(ctx, records[i])
	}

	return err
}

// IsDeleted reports whether a variable is deleted. Triggers and invariants call it.
func (t *runEngine) IsDeleted(variable wire.ID) bool { return t.scheduler.host.isDeleted(variable) }

// forgetDeleted is called after a successful run. It removes the entries of deleted output variables from the job's record. It
// also makes the other output variables dependencies of the job, so that the job runs again when one of them is deleted.
func (t *runEngine) forgetDeleted(ctx context.Context) (err error) {
	s := t.scheduler
	j := t.job
	// Processes with side effects (Acts) and long-running processes (Stays) are skipped.
	if j.process.kind.Acts || j.process.kind.Stays || s.host.config.IsDeleted == nil {
		return nil
	}

	if j.outputs == nil { // the job has assigned nothing on this silo
		hasRecord := false
		err = s.host.variables.ReadCopy(wire.NewID(record.Name, record.Key(j.process.name, j.key)), func(o wire.Object) { hasRecord = o.Hash() != 0 })
		if hasRecord {
			j.outputs, err = record.Read(ctx, t.engine, j.process.name, j.key)
		}
	} else if !t.hasReadRecord { // a previous silo may have added entries
		// Outputs reads the whole record into j.outputs, whichever variable it is asked about.
		_, _, err = t.Outputs(ctx, wire.ID{})
	}

	deleted := map[wire.ID]bool{}
	anyDeleted := false
	for entry := range j.outputs {
		id, _, _ := record.Element(entry)
		if _, seen := deleted[id]; !seen {
			s.mu.Lock()

			// Add the dependency before the check, so that a deletion in between is not missed.
			addDependency(s, j, id, struct{}{}, j.deps.outputs, j.runDeps.outputs, s.byOutput)
			s.mu.Unlock()
			deleted[id] = s.host.isDeleted(id)
			anyDeleted = anyDeleted || deleted[id]
		}
	}

	if !anyDeleted {
		return err
	}

	err = t.removeEntries(ctx, func(entry string) bool { // this needs no lease, because nothing uses these entries
		id, _, _ := record.Element(entry)
		return deleted[id]
	})
	if err != nil {
		j.outputs = nil // the next run reads the remaining entries
	}

	return err
}

// DeleteVariable implements wire.VariableDeleter.
func (f fencedEngine) DeleteVariable(ctx context.Context, variable wire.ID) error {
	if err := f.run.checkGrant(); err != nil {
		return err
	}
	return wire.DeleteVariable(ctx, f.engine, variable)
}

// KeysToDelete implements wire.VariableDeleter.
func (f fencedEngine) KeysToDelete(ctx context.Context, prefix wire.ID) ([]string, error) {
	return wire.KeysToDelete(ctx, f.engine, prefix)
}
