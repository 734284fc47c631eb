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
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file lets the host of files read and change its records in the ledgers. A change is an optimistic transaction: it
// notes the versions that it reads, and commits only if they are unchanged.

// The pause after a conflict is random, up to a bound that doubles. The uploads of one owner all change its account.
const firstPause, lastPause = time.Millisecond, 250 * time.Millisecond

// change is seam.Silo.Change. It calls f, commits what f has set, and repeats both after a conflict. If f fails, its error
// counts only once its reads have been validated.
func (s *Files) change(caller context.Context, f func(seam.Values) error) error {
	// The block is none of the caller's turn or call, so it gets none of their values.
	ctx, cancel := context.WithTimeout(s.Life.Context(), link.DefaultTimeout)
	defer cancel()
	defer context.AfterFunc(caller, cancel)()

	for pause := firstPause; ; pause = backoff.Next(pause, lastPause) {
		t := &try{ctx: ctx, blocks: s.Ledger.Blocks, read: map[wire.ID]link.Stored{}, set: map[wire.ID][]byte{}}
		refusal := f(t)
		err := t.end(refusal == nil)

		// The reads were current if err is nil. A commit in doubt may have happened, so it is not repeated. After any other
		// error nothing has changed, and only a conflict (ErrStale) is tried again.
		switch {
		case err == nil:
			return refusal
		case errors.As(err, new(*wire.InDoubt)):
			return err
		case !errors.Is(err, blocks.ErrStale) || !backoff.Sleep(ctx, rand.N(pause)):
			return cmp.Or(context.Cause(caller), fmt.Errorf("the records of files: %s. Try again: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted))
		}
	}
}

// try is one attempt of a change. It implements seam.Values.
type try struct {
	ctx    context.Context
	blocks *blocks.Coordinator
	read   map[wire.ID]link.Stored
	set    map[wire.ID][]byte
	err    error // of a load
}

func (t *try) Get(id wire.ID) ([]byte, error) {
	if value, isSet := t.set[id]; isSet {
		return value, nil
	}

	stored, isRead := t.read[id]
	if !isRead && t.err == nil {
		stored.Key = commit.StateKey{Grain: id, State: seam.State}
		stored.Version, stored.Value, t.err = t.blocks.Load(t.ctx, stored.Key)
		t.read[id] = stored
	}

	return stored.Value, t.err
}

func (t *try) Set(id wire.ID, value []byte) { t.set[id] = value }

// end validates the reads. If write is set, it commits the changes with them.
func (t *try) end(write bool) error {
	if t.err != nil {
		return t.err
	}

	var reads []commit.Read
	var writes []commit.Write

	// Set requires a Get of the same id before it, so this loop meets all changes.
	for id, stored := range t.read {
		reads = append(reads, commit.Read{Key: stored.Key, Version: stored.Version})
		if value, isSet := t.set[id]; write && isSet && !bytes.Equal(value, stored.Value) {
			writes = append(writes, t.blocks.Replacing(stored.Key, value))
		}
	}

	if len(writes) > 0 {
		_, err := t.blocks.Write(t.ctx, reads, writes)
		return err
	}

	return t.blocks.Confirm(t.ctx, reads)
}

// scan is seam.Silo.Scan. It calls each with all records of a kind, from the leaders if there are several ledgers.
func (s *Files) scan(ctx context.Context, kind string, each func(key string, value []byte)) error {
	if s.Ledger.Blocks.Leader.Ledgers.Count > 0 {
		all := view.SlotsWhere(func(int) bool { return true })
		return s.Ledger.Blocks.ScanSaved(ctx, kind, seam.State, all, func(k commit.StateKey, value []byte) { each(k.Grain.Key(), value) })
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	if err := s.Ledger.CatchUp(ctx); err != nil {
		return err
	}

	return s.Ledger.Ledger.Scan(commit.OfKind(kind), func(w commit.Write) bool {
		each(w.Key.Grain.Key(), w.Value)
		return true
	})
}
