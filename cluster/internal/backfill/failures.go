package backfill

import (
	"bytes"
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// failure is a value that could not be converted. Its key and error may be personal data, so the silo keeps them only in memory.
// In the ledger they would be in every snapshot and backup.
type failure struct {
	slot       int
	key, error string
}

// maxFailures is how many failures of a job a silo keeps.
const maxFailures = 10

// keepFailures replaces the failures of the slots that a pass, one run of the job over a set of slots, has processed.
func (j *job) keepFailures(pending unrecorded) {
	j.mu.Lock()
	defer j.mu.Unlock()

	all := append(slices.DeleteFunc(j.failures, func(f failure) bool {
		_, seen := pending.slots[f.slot]
		return seen
	}), pending.failures...)

	j.failures = all[:min(len(all), maxFailures)]
}

// failuresIn returns the failures of the slots that are not finished in p, because another silo may have finished one. It does
// not rely on p.Failed: the progress record in this silo's replica of the ledger may lack a failure that another silo already
// counts.
func (j *job) failuresIn(p progress) []failure {
	j.mu.Lock()
	defer j.mu.Unlock()
	finished := p.finished()
	return slices.DeleteFunc(slices.Clone(j.failures), func(f failure) bool { return finished.Has(f.slot) })
}

// Forget drops the failures of the given grains from memory.
func (s *Service) Forget(grains []wire.ID) {
	for _, j := range s.jobs {
		j.mu.Lock()
		j.failures = slices.DeleteFunc(j.failures, func(f failure) bool {
			return slices.ContainsFunc(grains, func(id wire.ID) bool { return id.Kind() == j.baseReport.Kind && truncate(id.Key()) == f.key })
		})
		j.mu.Unlock()
	}
}

// DropStoredFailures removes the failures from the records that release 0.3 and earlier releases wrote.
func (s *Service) DropStoredFailures(ctx context.Context) error {
	var keys []commit.StateKey
	s.States.Ledger.Records(func(w commit.Write) {
		if w.Key.Grain.Kind() == RecordsKind && bytes.Contains(w.Value, []byte(`"failures":`)) {
			keys = append(keys, w.Key)
		}
	})

	for _, key := range keys {
		err := s.States.Change(ctx, []commit.StateKey{key}, func(records [][]byte) error {
			records[0] = decodeProgress(records[0]).encode()
			return nil
		})
		if err != nil {
			return err
		}
	}

	return nil
}
