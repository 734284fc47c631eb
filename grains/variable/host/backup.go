package host

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A backup reads a snapshot of the store. A restore queues the states of a backup like deltas.

// Capture is a snapshot of a host's store. It must be released before the host is closed.
type Capture struct {
	host     *Host
	snapshot io.Closer // a *pebble.Snapshot: see storeOf
}

// Capture waits until everything that the host has accepted so far is durable, and returns a snapshot of the store. It copies no
// data.
func (h *Host) Capture(ctx context.Context) (*Capture, error) {
	if err := h.Durable(ctx); err != nil {
		return nil, err
	}
	return &Capture{h, storeOf(h.store).db.NewSnapshot()}, nil
}

// Release frees the snapshot.
func (c *Capture) Release() error { return c.snapshot.Close() }

// Each calls f with the state of every variable, in the order of their stored keys, and holds only one state in memory at a time.
// If this silo does not declare a variable's kind, f is called with each stored chunk instead. Joining those chunks yields the
// state. state is valid only during the call.
func (c *Capture) Each(f func(id wire.ID, state []byte) error) error {
	var last wire.ID
	var object wire.Object
	flush := func() error {
		if object == nil {
			return nil
		}

		state := object.State()
		object = nil
		return f(last, state)
	}

	err := storeOf(c.host.store).each(c.snapshot.(*pebble.Snapshot), func(id wire.ID, recordType byte, _ uint64, value []byte) error {
		if recordType == recordTypeWriterState { // the writer state is specific to this store, which a restored cluster does not have
			return nil
		}

		if id != last {
			if err := flush(); err != nil {
				return err
			}
			last = id
		}

		k := c.host.cfg.Kinds[id.Kind()].Variable()
		if k == nil || k.Lattice == nil {
			return f(id, value)
		}

		if object == nil {
			object = k.Lattice.New()
		}

		if _, err := object.Join(append([]byte(nil), value...)); err != nil {
			return &StoreError{Dir: c.host.cfg.Dir, Variable: id, What: "what is stored does not decode", OtherType: true, Err: err}
		}

		return nil
	})

	return errors.Join(err, flush())
}

// Loaded waits until everything that was passed to Load is durable.
func (h *Host) Loaded(ctx context.Context) error {
	return firstError(h.Durable(ctx), storeOf(h.store).syncChunks())
}

// Load accepts a state, or a chunk of one, from a backup or from a silo that does not declare the variable. If this build does
// not declare it either, the chunk is stored unchanged. Load returns once the data is queued. Call Loaded to wait for the disk.
func (h *Host) Load(id wire.ID, state []byte) error {
	if !h.cfg.declares(id.Kind()) {
		if h.IsDeleted(id) {
			return nil
		}

		return storeOf(h.store).storeChunk(id, state)
	}
	k := h.cfg.Kinds[id.Kind()].Variable()
	hasChanges, err := checkDelta(k.Lattice, state)
	if err != nil {
		return fmt.Errorf("variable %v does not decode: %w: %s", id, err, adviceOtherType)
	}
	if !hasChanges {
		return nil
	}
	// With noRelay, the state is not sent to other replicas. Background comparisons find the replicas that lack it.
	return h.queue.put(&entry{variable: h.table.getOrCreate(id, k.Lattice), delta: state, noRelay: true}, true)
}
