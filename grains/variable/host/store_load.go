package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file reads variables from the store, whose layout is in store.go. A variable's state is the join of its base (a stored state)
// and of the deltas in its log. Open calls load for all variables, before any other goroutine runs. Later, any goroutine may read a single
// unloaded variable with store.variable.

// load reads the store into the table and the replication state machine. If this store has ever unloaded variables (evicted them from
// memory), all variables start out unloaded, because they may not fit into memory.
func (h *Host) load(ctx context.Context) (err error) {
	storeOf(h.store).hasUnloaded, err = storeOf(h.store).has(unloadedKey)
	if err != nil {
		return err
	}

	err = storeOf(h.store).loadDeleted(&h.table.deleted)
	if err != nil {
		return err
	}

	err = storeOf(h.store).variables(storeOf(h.store).db, variablesFrom, func(id wire.ID) wire.Lattice {
		if k := h.cfg.Kinds[id.Kind()].Variable(); k != nil {
			return k.Lattice
		}
		return nil // see store_undeclared.go
	}, func(v *variable) error {
		if ctx.Err() != nil {
			return fmt.Errorf("variable host: loading %s: %w", h.cfg.Dir, ctx.Err())
		}

		// An empty variable with a log stays in memory for now, so that the unloader replaces its log with its state.
		needsCompaction := v.log > 0 && v.empty()
		h.replicator.addStored(v)
		if storeOf(h.store).hasUnloaded && !needsCompaction && h.replicator.unload(v) {
			return nil
		}

		h.table.add(v)
		if v.empty() {
			h.table.emptied.add(v)
		}

		return nil
	})
	if err != nil {
		return err
	}

	return storeOf(h.store).loadReceipts(h.receipts)
}

// whileOpen calls read unless the store is closed, and keeps the store open during the call.
func (s *store) whileOpen(read func() error) error {
	s.open.RLock()
	defer s.open.RUnlock()

	if s.closed || s.broken.Load() {
		return errClosed
	}

	return read()
}

// has reports whether any of the keys is stored.
func (s *store) has(keys ...[]byte) (found bool, err error) {
	err = s.whileOpen(func() error {
		for _, key := range keys {
			_, closer, err := s.db.Get(key)
			found = err == nil
			if found {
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

// variable reads a variable that is known to be stored.
func (s *store) variable(id wire.ID, l wire.Lattice) (found *variable, err error) {
	err = s.whileOpen(func() error {
		return s.variables(s.db, prefix(id), func(wire.ID) wire.Lattice { return l }, func(v *variable) error {
			found = v
			return nil
		})
	})
	if err == nil && found == nil {
		err = &StoreError{Dir: s.dir, Variable: id, What: "cannot read", Err: pebble.ErrNotFound}
	}

	return found, err
}

// variables reads the variables under a key prefix, one at a time. It skips the variables for which lattice returns nil.
func (s *store) variables(reader pebble.Reader, prefix []byte, lattice func(wire.ID) wire.Lattice, each func(*variable) error) error {
	var v *variable
	err := s.eachWithPrefix(reader, prefix, func(id wire.ID, recordType byte, seq uint64, value []byte) error {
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

		return s.restore(v, recordType, seq, bytes.Clone(value))
	})
	if err != nil || v == nil {
		return err
	}

	return each(v)
}

// restore applies one stored record to a variable. Records come in the order base, log, writer state. For the
// committer, the variable tracks the sizes of its base and its log, and the log's sequence numbers from first to next-1.
func (s *store) restore(v *variable, recordType byte, seq uint64, value []byte) error {
	switch recordType {
	case recordTypeBase:
		if _, err := v.Join(value); err != nil {
			return &StoreError{Dir: s.dir, Variable: v.id, What: "the stored state does not decode", OtherType: true, Err: err}
		}
		v.base = len(value)
	case recordTypeLog:
		if _, err := v.Join(value); err != nil {
			return &StoreError{Dir: s.dir, Variable: v.id, What: fmt.Sprintf("stored delta %d does not decode", seq), OtherType: true, Err: err}
		}

		if v.log == 0 {
			v.first = seq
		}

		v.log += len(value)
		v.next = seq + 1
	case recordTypeWriterState:
		v.writerState = value
		v.joinedWriterState = value
	}

	v.large.Store(v.base+v.log > largeBytes)
	return nil
}
