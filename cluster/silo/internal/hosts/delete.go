package hosts

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file deletes variables of families. A deletion is an entry of ledger 0, which all silos apply. The application requests
// deletions through the engine, and package operations requests them for an erasure. FinishDeletions runs once after each start.

// CheckDeletion returns the reason why a variable cannot be deleted, or nil.
func (s *Hosts) CheckDeletion(id wire.ID) error {
	switch k := s.Kinds[id.Kind()].Variable(); {
	case k == nil:
		return fmt.Errorf("variables of %.100s: %w: add the Shared() of its package to Config.Grains", id.Kind(), wire.ErrNoSuchKind)
	case !k.Family:
		return fmt.Errorf("%s is a variable without keys, and could never be used again. Remove its elements: %w", id.Kind(), wire.ErrUnsupported)
	case !s.Blocks.Deletes(): // true only if all silos support deletions
		return fmt.Errorf("a silo has a release that cannot delete variables. Finish the upgrade, or remove that silo: %w", wire.ErrUnsupported)
	case id.Kind() == record.Name: // a process's record has a longer name than its variable, which may be at the limit
		return nil
	}

	return variablehost.CheckID(id)
}

// DeleteVariable implements wire.VariableDeleter. It returns when this silo has applied the deletion. After a ledger error, the
// outcome is unknown, and the deletion can be repeated.
func (s *Hosts) DeleteVariable(ctx context.Context, id wire.ID) error {
	if err := s.CheckDeletion(id); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
	defer cancel()

	if s.Kinds[id.Kind()].Variable().Global {
		if err := s.Regions.MayDelete(ctx, id.Kind()); err != nil {
			return err
		}
	}

	reply, err := s.Leaders.Link.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commit.Erase{Grain: id, Variable: true})})
	if err == nil {
		s.Variables.Committed(id, reply.Applied)
		err = s.Ledgers.LedgerLog.WaitApplied(ctx, reply.Applied)
	}

	if err != nil {
		// WithoutFate removes the cause's own statement of the outcome, because this error reports the outcome as unknown.
		return fmt.Errorf("deleting variable %v: %s. Delete it again: %w", id, wire.WithoutFate(err.Error()), wire.ErrUnknown)
	}

	return nil
}

// KeysToDelete implements wire.VariableDeleter.
func (s *Hosts) KeysToDelete(ctx context.Context, prefix wire.ID) ([]string, error) {
	if err := s.CheckDeletion(prefix); err != nil {
		return nil, err
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	var keys []string
	committed, err := s.Blocks.Position(ctx, 0)
	if err == nil {
		keys, err = s.Variables.Written(ctx, prefix, committed)
	}

	if err != nil {
		return nil, fmt.Errorf("deleting the variables that begin with %v: %s. Try again when each silo is up or removed: %w",
			prefix, wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}

	return keys, nil
}

// FinishDeletions repeats the deletions that a shutdown has interrupted. When a variable is deleted, the invariants, triggers and
// moves (dataflow.Move) for its key stop, and delete their records. If the silo stops before that, only those records still
// contain the key, and the silo that runs the process may store none of them. So any silo that stores such a record deletes the
// variable again, which announces the key to all silos. This is repeated until the variables that hold the records are deleted
// too.
func (s *Hosts) FinishDeletions() {
	ctx := s.Life.Context()
	var pending map[wire.ID]bool
	for delay := 2 * time.Second; backoff.Sleep(ctx, delay); delay = backoff.Next(delay, time.Minute) {
		if pending == nil {
			pending = s.deletedWithRecords(ctx)
			if pending == nil {
				continue
			}
		}

		maps.DeleteFunc(pending, func(id wire.ID, _ bool) bool {
			records, _ := s.Flows.RecordsOf(id)
			return len(slices.DeleteFunc(records, s.Variables.IsDeleted)) == 0
		})

		if len(pending) == 0 {
			return
		}

		for id := range pending {
			if s.DeleteVariable(ctx, id) != nil {
				break // retry in the next iteration
			}
		}
	}
}

// deletedWithRecords returns the deleted variables for which this silo still stores a record of a process with side effects (Acts). It
// returns nil if it cannot determine them. The process's field Of names the family for whose keys it runs.
func (s *Hosts) deletedWithRecords(ctx context.Context) map[wire.ID]bool {
	found := map[wire.ID]bool{}
	for name, k := range s.Kinds {
		p := k.Process()
		if p == nil || !p.Acts || !s.Ledgers.Ledger.HasDeleted(p.Of) {
			continue
		}
		if s.Leaders.CatchUp(ctx) != nil { // otherwise an erased key could be written to the log again
			return nil
		}

		addIfDeleted := func(key string) {
			if id := wire.NewID(p.Of, key); s.Variables.IsDeleted(id) {
				found[id] = true
			}
		}

		// A record is a state in a ledger, under the name of the process.
		for _, r := range s.Ledgers.All() {
			if r.Ledger.Scan(commit.OfKind(name), func(w commit.Write) bool {
				addIfDeleted(w.Key.Grain.Key())
				return ctx.Err() == nil
			}) != nil {
				return nil
			}
		}

		// A move keeps its records as variables of the internal family record.Name, under the name p.Progress.
		if p.Progress != "" {
			s.Variables.Names(record.Name, func(id wire.ID) {
				if progress, key, _ := record.Split(id.Key()); progress == p.Progress {
					addIfDeleted(key)
				}
			})
		}
	}

	return found
}
