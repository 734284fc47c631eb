package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file reads variables from the store, whose layout is in store.go. A variable's state is the join of its base and of
// the deltas in its log. Open calls load for all variables, before any other goroutine runs. Later, any goroutine may read a
// single unloaded variable by store.variable.

// load reads the store into the table and the machine. If this store has ever unloaded variables, all begin unloaded: they may
// not fit into memory.
func (h *Host) load(ctx context.Context) (err error) {
	if storeOf(h.store).hasUnloaded, err = storeOf(h.store).has(unloadedKey); err != nil {
		return err
	}
	if err = storeOf(h.store).loadDeleted(&h.table.deleted); err != nil {
		return err
	}
	err = storeOf(h.store).variables(storeOf(h.store).db, variablesFrom, func(id wire.ID) wire.Lattice {
		if k := h.cfg.Kinds[id.Kind()].Variable(); k != nil {
			return k.Lattice
		}
		return nil // see undeclared.go
	}, func(v *variable) error {
		if ctx.Err() != nil {
			return fmt.Errorf("variable host: loading %s: %w", h.cfg.Dir, ctx.Err())
		}
		// An empty variable with a log stays in memory for now, so that the unloader replaces its log by its state.
		shrinks := v.log > 0 && v.empty()
		if h.replicator.addStored(v); storeOf(h.store).hasUnloaded && !shrinks && h.replicator.unload(v) {
			return nil
		}
		if h.table.add(v); v.empty() {
			h.table.emptied.add(v)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return storeOf(h.store).loadReceipts(h.receipts)
}

// reading calls read unless the store is closed, and keeps it open meanwhile.
func (s *store) reading(read func() error) error {
	s.open.RLock()
	defer s.open.RUnlock()
	if s.closed || s.broken.Load() {
		return errClosed
	}
	return read()
}

// has says whether any of the keys is stored.
func (s *store) has(keys ...[]byte) (found bool, err error) {
	err = s.reading(func() error {
		for _, key := range keys {
			_, closer, err := s.db.Get(key)
			if found = err == nil; found {
				return closer.Close()
			}
			if !errors.Is(err, pebble.ErrNotFound) {
				return &StoreError{Dir: s.dir, What: "cannot read", Err: err}
			}
		}
		return nil
	})
	return found, err
}

// variable reads a variable that must be stored.
func (s *store) variable(id wire.ID, l wire.Lattice) (found *variable, err error) {
	err = s.reading(func() error {
		return s.variables(s.db, prefix(id), func(wire.ID) wire.Lattice { return l }, func(v *variable) error { found = v; return nil })
	})
	if err == nil && found == nil {
		err = &StoreError{Dir: s.dir, Variable: id, What: "cannot read", Err: pebble.ErrNotFound}
	}
	return found, err
}

// variables reads the variables under a prefix, one at a time. It skips those without a lattice.
func (s *store) variables(from pebble.Reader, prefix []byte, lattice func(wire.ID) wire.Lattice, each func(*variable) error) error {
	var v *variable
	err := s.under(from, prefix, func(id wire.ID, what byte, seq uint64, value []byte) error {
		if v == nil || v.id != id {
			l := lattice(id)
			if l == nil {
				return nil
			}
			if v != nil {
				if err := each(v); err != nil {
					return err
				}
			}
			v = newVariable(id, l)
		}
		return s.restore(v, what, seq, bytes.Clone(value))
	})
	if err != nil || v == nil {
		return err
	}
	return each(v)
}

// restore gives a variable one of its records. They come in the order base, log, own record. The variable notes the bytes of
// its base and its log, and the log's sequence numbers from first to next-1, for the committer.
func (s *store) restore(v *variable, what byte, seq uint64, value []byte) error {
	switch what {
	case partBase:
		if _, err := v.Join(value); err != nil {
			return &StoreError{Dir: s.dir, Variable: v.id, What: "the stored state does not decode", OtherType: true, Err: err}
		}
		v.base = len(value)
	case partLog:
		if _, err := v.Join(value); err != nil {
			return &StoreError{Dir: s.dir, Variable: v.id, What: fmt.Sprintf("stored delta %d does not decode", seq), OtherType: true, Err: err}
		}
		if v.log == 0 {
			v.first = seq
		}
		v.log += len(value)
		v.next = seq + 1
	case partOwn:
		v.own, v.joined = value, value
	}
	v.large.Store(v.base+v.log > largeBytes)
	return nil
}
