package indexes

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file feeds the indexes that the dataflow runs in memory. It wraps the index source of package ledgers. For a field that is
// stored in an external provider, it reads the ledger's copies of the states instead, unwraps their values, and fails while the
// copies are incomplete.

var errCopiesIncomplete = errors.New("the index does not have all states of their provider yet: see siloctl migrations")

// inLedger returns the index under which the ledgers store the states of x: the index of their copies, or x itself.
func (c *Copies) inLedger(x *wire.Index) *wire.Index {
	if f := c.fields[field{x.Grain, x.State}]; f != nil {
		return f.index
	}
	return x
}

// valueOf returns the application's value in a state of x, an index that inLedger has returned.
func valueOf(x *wire.Index, state []byte) []byte {
	if commit.IsCopy(x.State) {
		return ledgers.DecodeCopy(state).Value
	}
	return state
}

// check returns an error if an index of this build may be missing rows.
func (c *Copies) check(x *wire.Index) error {
	switch f := c.fields[field{x.Grain, x.State}]; {
	case f != nil:
		return c.checkCopies(f.field)
	case x.Durable && c.Providers.IsOutside(x.Grain):
		return fmt.Errorf("a provider has the states of %s: set the same Config.States on every silo that hosts their index", x.Grain)
	}

	return nil
}

func (c *Copies) checkCopies(f field) error {
	if !c.isComplete(c.readRegistry().lookup(f)) {
		return errCopiesIncomplete
	}
	return nil
}

// CheckView returns an error if an index from which the view is computed may be missing rows.
func (c *Copies) CheckView(name string) error {
	n := c.Kinds[name].Node()
	if n == nil {
		return nil
	}
	if n.Index != nil {
		return c.check(n.Index)
	}

	for _, in := range n.Bound.Spec().Inputs {
		if err := c.CheckView(in.Name); err != nil {
			return err
		}
	}

	return nil
}

// Source returns the source that feeds the indexes that run in memory.
func (c *Copies) Source() flowhost.Indexes { return source{c, c.Leaders.Indexes()} }

// source implements dataflow.Indexes.
type source struct {
	*Copies
	ledgers flowhost.Indexes
}

// watch is the subscription of one in-memory index to the changes of its states.
type watch struct {
	index   *wire.Index
	changed func(iter.Seq2[string, []byte])
}

// checkWatches makes each index that may be missing rows take a Snapshot, which then fails.
func (c *Copies) checkWatches() {
	for key := range c.watches.Range {
		if w := key.(*watch); c.check(w.index) != nil {
			w.changed(nil)
		}
	}
}

// Watch implements dataflow.Indexes. changed gets the states that each commit writes, by key. It gets nil if any state may
// have changed, and the index then takes a Snapshot.
func (s source) Watch(x *wire.Index, changed func(iter.Seq2[string, []byte])) (cancel func()) {
	w := &watch{x, changed}
	ledgerIndex := s.inLedger(x)
	if ledgerIndex != x {
		changed = func(copies iter.Seq2[string, []byte]) {
			if copies == nil {
				w.changed(nil)
				return
			}

			w.changed(func(yield func(string, []byte) bool) {
				copies(func(key string, state []byte) bool { return yield(key, valueOf(ledgerIndex, state)) })
			})
		}
	}

	s.watches.Store(w, true)
	stop := s.ledgers.Watch(ledgerIndex, changed)
	return func() {
		s.watches.Delete(w)
		stop()
	}
}

// Await implements dataflow.RemoteIndexes. It waits until the copies are complete, and then for the index source of the ledgers.
func (s source) Await(ctx context.Context, x *wire.Index) error {
	for s.check(x) == errCopiesIncomplete && backoff.Sleep(ctx, pollInterval) {
		s.Providers.Host.Views.Lull.Await(ctx.Done())
	}

	if remote, ok := s.ledgers.(flowhost.RemoteIndexes); ok {
		return remote.Await(ctx, s.inLedger(x))
	}

	return ctx.Err()
}

// CatchUp implements dataflow.LaggingIndexes.
func (s source) CatchUp(ctx context.Context, x *wire.Index) error {
	if err := s.Leaders.CatchUp(ctx); err != nil {
		return err
	}

	if lagging, ok := s.ledgers.(flowhost.LaggingIndexes); ok {
		return lagging.CatchUp(ctx, s.inLedger(x))
	}

	return nil
}

// Snapshot implements dataflow.Indexes.
func (s source) Snapshot(ctx context.Context, x *wire.Index, each func(key string, state []byte)) error {
	if err := s.check(x); err != nil {
		return err
	}
	ledgerIndex := s.inLedger(x)
	return s.ledgers.Snapshot(ctx, ledgerIndex, func(key string, state []byte) { each(key, valueOf(ledgerIndex, state)) })
}
