package files

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file lets the file host read and change its records in the ledgers. A change is an optimistic transaction: it records the
// versions that it reads, and commits only if they are unchanged.

// Retries after a conflict use exponential backoff with jitter, between these bounds. Conflicts arise because all uploads of one
// owner change the record of that owner's used bytes.
const minConflictDelay, maxConflictDelay = time.Millisecond, 250 * time.Millisecond

// change is seam.Silo.Change. It calls f, commits what f has set, and repeats both after a conflict. If f fails, its error is
// returned only once its reads have been validated.
func (s *Files) change(callerCtx context.Context, f func(seam.Values) error) error {
	// The transaction is not part of the caller's turn or call, so it gets none of their context values.
	ctx, cancel := context.WithTimeout(s.Life.Context(), link.DefaultTimeout)
	defer cancel()
	defer context.AfterFunc(callerCtx, cancel)()

	for delay := minConflictDelay; ; delay = backoff.Next(delay, maxConflictDelay) {
		t := &changeAttempt{ctx: ctx, coordinator: s.Ledger.Blocks, reads: map[wire.ID]link.Stored{}, writes: map[wire.ID][]byte{}}
		changeErr := f(t)
		err := t.commit(changeErr == nil)

		// The reads were current if err is nil. A commit in doubt may have happened, so it is not repeated. After any other error
		// nothing has changed, and only a conflict (ErrStale) is retried. WithoutFate removes the cause's own statement of the outcome.
		switch {
		case err == nil:
			return changeErr
		case errors.As(err, new(*wire.InDoubt)):
			return err
		case !errors.Is(err, txnhost.ErrStale) || !backoff.Sleep(ctx, rand.N(delay)):
			return cmp.Or(context.Cause(callerCtx), fmt.Errorf("the records of files: %s. Try again: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted))
		}
	}
}

// changeAttempt is one attempt of a change. It implements seam.Values.
type changeAttempt struct {
	ctx         context.Context
	coordinator *txnhost.Coordinator
	reads       map[wire.ID]link.Stored
	writes      map[wire.ID][]byte
	err         error // the error of a failed load
}

func (t *changeAttempt) Get(id wire.ID) ([]byte, error) {
	if value, isSet := t.writes[id]; isSet {
		return value, nil
	}

	stored, isRead := t.reads[id]
	if !isRead && t.err == nil {
		stored.Key = commit.StateKey{Grain: id, State: seam.State}
		stored.Version, stored.Value, t.err = t.coordinator.Load(t.ctx, stored.Key)
		t.reads[id] = stored
	}

	return stored.Value, t.err
}

func (t *changeAttempt) Set(id wire.ID, value []byte) { t.writes[id] = value }

// commit validates the reads. If write is set, it commits the changes with them.
func (t *changeAttempt) commit(write bool) error {
	if t.err != nil {
		return t.err
	}

	var reads []commit.Read
	var writes []commit.Write

	// Set requires a Get of the same id before it, so this loop sees all changes.
	for id, stored := range t.reads {
		reads = append(reads, commit.Read{Key: stored.Key, Version: stored.Version})
		if value, isSet := t.writes[id]; write && isSet && !bytes.Equal(value, stored.Value) {
			writes = append(writes, t.coordinator.Replacing(stored.Key, value))
		}
	}

	if len(writes) > 0 {
		_, err := t.coordinator.Write(t.ctx, reads, writes)
		return err
	}

	return t.coordinator.Confirm(t.ctx, reads) // fails with ErrStale unless the reads are current
}

// scan is seam.Silo.Scan. It calls visit for each record of a kind, from the leaders if there are several ledgers.
func (s *Files) scan(ctx context.Context, kind string, visit func(key string, value []byte)) error {
	if s.Ledger.Blocks.Leader.Ledgers.Count > 0 {
		all := view.SlotsWhere(func(int) bool { return true })
		return s.Ledger.Blocks.ScanSaved(ctx, kind, seam.State, all, func(k commit.StateKey, value []byte) { visit(k.Grain.Key(), value) })
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	if err := s.Ledger.CatchUp(ctx); err != nil {
		return err
	}

	return s.Ledger.Ledger.Scan(commit.OfKind(kind), func(w commit.Write) bool {
		visit(w.Key.Grain.Key(), w.Value)
		return true
	})
}
