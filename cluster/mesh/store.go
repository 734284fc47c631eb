package mesh

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/mesh/internal/spread"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file does the I/O of a node's store; write_buffer.go defines its layout and the buffer of unwritten records. Open reads the
// store with openStore, and SetInterest with loadDormant. Each tick and each waiting write call storeSoon, which starts one
// writer that flushes the buffer as a batch. After Open, any goroutine that uses the store holds Node.storeLock. Node.mu is never
// held during I/O, so a stalled disk does not stop reads or forwarding.
//
// The node's interest is the set of variables that it holds, and a scope is any set of variables. A stored variable is dormant if
// it is outside the interest, or the build lacks it. The node delivers a variable that has left the interest to a node that wants
// it, which confirms with a receipt.

type storedVariable struct {
	id    wire.ID
	state wire.Object
}

// storeContents holds the data that was read from a store.
type storeContents struct {
	hasHeader        bool // whether the first record, which must be the header, has been read
	schemas          map[string][]byte
	schemaChecked    map[string]bool // the kinds whose schemas were checked
	invariantRecords map[wire.ID][]byte
	delivered        map[wire.ID]bool
	sizes            map[wire.ID]storedSize
	states           map[wire.ID]wire.Object
	variables        []storedVariable // the same states, in the order of the store
}

// load reads the store, and decodes the variables that are wanted. It relies on the order of the keys: the header comes first,
// the schemas and the delivery markers come before all deltas, and the deltas of a variable are sorted by their numbers, from 0.
func (n *Node) load(ctx context.Context, wanted func(id wire.ID, delivered bool) bool) (*storeContents, error) {
	c := &storeContents{
		schemas: map[string][]byte{}, schemaChecked: map[string]bool{}, invariantRecords: map[wire.ID][]byte{},
		sizes: map[wire.ID]storedSize{}, states: map[wire.ID]wire.Object{}, delivered: map[wire.ID]bool{},
	}

	return c, n.writeBuffer.store.Load(ctx, func(key string, value []byte) error {
		switch {
		case !c.hasHeader:
			c.hasHeader = true
			return n.checkHeader(key, string(value))
		case strings.HasPrefix(key, schemaPrefix):
			c.schemas[key[len(schemaPrefix):]] = value
			return nil
		case strings.HasPrefix(key, invariantPrefix):
			if id, ok := parseStoreKey(key); ok {
				c.invariantRecords[id] = value
				return nil
			}
		case strings.HasPrefix(key, deliveredPrefix):
			if id, ok := parseStoreKey(key); ok {
				c.delivered[id] = true
				return nil
			}
		case strings.HasPrefix(key, deltaPrefix):
			if id, number, ok := parseDeltaKey(key); ok && number == c.sizes[id].records {
				return c.addDelta(n.build, id, value, wanted(id, c.delivered[id]))
			}
		}

		return &store.DamagedError{Dir: n.config.Dir, Cause: fmt.Errorf("the record %.80q is unknown, or the one before it is missing", key)}
	})
}

func (n *Node) checkHeader(key, header string) error {
	switch name, known := strings.CutPrefix(header, storeFormat); {
	case key != headerKey:
		return &ConfigError{"Dir", "has a store that no node of a mesh has made: use another directory"}
	case !known:
		return &ConfigError{"Dir", "has the store of a newer release: upgrade this program"}
	case name != n.config.Name:
		return &ConfigError{"Name", fmt.Sprintf("is %q, and the store belongs to the mesh %q: use that name, or another directory", n.config.Name, name)}
	}

	return nil
}

// addDelta counts a record of a variable, and joins it into the variable's state if wanted is true. At the first record of a kind
// it checks the kind's schema.
func (c *storeContents) addDelta(b build, id wire.ID, delta []byte, wanted bool) error {
	e := c.sizes[id]
	e.records++
	if e.records == 1 {
		e.stateBytes = len(delta)
	} else {
		e.deltaBytes += len(delta) + recordOverhead
	}

	c.sizes[id] = e
	if kind := id.Kind(); !c.schemaChecked[kind] {
		if err := b.checkSchema(kind, c.schemas[kind]); err != nil {
			return &ConfigError{"Grains", "does not fit the store: " + err.Error()}
		}
		c.schemaChecked[kind] = true
	}

	if !wanted {
		return nil
	}

	if e.records == 1 {
		c.states[id] = b.variables[id.Kind()].Lattice.New()
		c.variables = append(c.variables, storedVariable{id, c.states[id]})
	}

	if _, err := c.states[id].Join(delta); err != nil {
		return &ConfigError{"Grains", fmt.Sprintf("does not fit the store: %v. Start the build that has written it", withVariableName(id, err))}
	}

	return nil
}

// openStore opens the store, and writes its header and this build's schemas. It returns the stored variables that are in the
// scope, and those that are still to be delivered.
func (n *Node) openStore(ctx context.Context, scope spread.Scope) (_ []storedVariable, err error) {
	buf := &n.writeBuffer
	buf.store = n.config.Store
	buf.invariantRecords = map[wire.ID][]byte{}

	if n.config.Dir != "" {
		buf.store, err = store.Open(ctx, n.config.Dir)
		if err != nil {
			return nil, fmt.Errorf("mesh: %w", err)
		}
	}

	if buf.store == nil {
		return nil, nil
	}

	c, err := n.load(ctx, func(id wire.ID, delivered bool) bool {
		_, known := n.variables[id.Kind()]
		return scope.Has(id) || known && !delivered
	})
	if err != nil {
		return nil, err
	}

	buf.storedSizes = c.sizes
	buf.invariantRecords = c.invariantRecords
	buf.delivered = c.delivered

	if !c.hasHeader {
		buf.records = append(buf.records, store.Record{Key: headerKey, Value: []byte(storeFormat + n.config.Name)})
	}

	for name, kind := range n.variables {
		if kind.Schema != nil && !bytes.Equal(kind.Schema, c.schemas[name]) {
			buf.records = append(buf.records, store.Record{Key: schemaPrefix + name, Value: kind.Schema})
		}
	}

	return c.variables, n.flush()
}

// loadDormant reads the stored variables that are in a scope, but not in the current interest. The caller holds storeLock.
func (n *Node) loadDormant(ctx context.Context, scope spread.Scope) ([]storedVariable, error) {
	n.mu.Lock()
	interest := n.machine.Interest()
	dormant := n.writeBuffer.storedOutside(interest)
	n.mu.Unlock()

	if !slices.ContainsFunc(dormant, scope.Has) {
		return nil, nil
	}

	// The last changes of a dormant variable may still be in the write buffer.
	if err := n.flush(); err != nil {
		return nil, err
	}

	c, err := n.load(ctx, func(id wire.ID, _ bool) bool { return scope.Has(id) && !interest.Has(id) })
	return c.variables, err
}

// withStore acquires storeLock, calls f, and flushes the write buffer.
func (n *Node) withStore(ctx context.Context, f func() error) error {
	select {
	case n.storeLock <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-n.lifetime.Done():
		return ErrClosed
	}
	defer func() { <-n.storeLock }()

	if err := f(); err != nil {
		return err
	}

	return n.flush()
}

// changeStore is like withStore, for a caller that must not wait beyond the end of ctx. A write to the store cannot be cancelled,
// so the work runs on its own goroutine, and may outlast the call.
func (n *Node) changeStore(ctx context.Context, f func() error) error {
	if err := n.locked(func() error {
		n.running.Add(1)
		return nil
	}); err != nil {
		return err
	}

	c := commit{done: make(chan struct{})}
	n.spawn(false, func() {
		defer close(c.done)
		c.err = n.withStore(ctx, f)
	})

	if err := n.wait(ctx, c.done); err != nil {
		return err
	}

	return c.err
}

// flush writes the buffered records as one batch. It then confirms the deliveries and wakes the writers that waited for them.
// After a failure the records are kept for the next attempt. The caller holds storeLock.
func (n *Node) flush() (err error) {
	buf := &n.writeBuffer
	n.mu.Lock()
	batch := buf.takeBatch()
	waiting := buf.next
	receipts := buf.receipts
	buf.next, buf.receipts, buf.writeStart = nil, nil, n.lastTick
	n.mu.Unlock()

	if len(batch) > 0 {
		// The last argument makes Write wait until the batch is on disk.
		err = buf.store.Write(context.Background(), batch, true)
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	buf.failure = err
	buf.writeStart = (time.Time{})
	if err != nil {
		buf.records = append(batch, buf.records...)
	} else {
		for _, r := range receipts {
			n.machine.Confirm(r)
		}
	}

	if waiting != nil {
		waiting.err = err
		close(waiting.done)
	}

	return err
}

// storeSoon starts a writer unless one is running. All changes that arrive during one write share the next write.
func (n *Node) storeSoon() {
	buf := &n.writeBuffer
	n.mu.Lock()
	start := buf.hasWork() && !buf.busy && !n.closed
	if start {
		buf.busy = true
		n.running.Add(1)
	}
	n.mu.Unlock()

	if !start {
		return
	}

	n.spawn(false, func() {
		for again := true; again; {
			_ = n.withStore(n.lifetime, func() error { return nil }) // the write buffer keeps the error
			n.mu.Lock()

			// Continue only if a caller is waiting for a commit. Other changes wait for the next tick.
			again = buf.next != nil && !n.closed
			buf.busy = again
			n.mu.Unlock()
		}
	})
}

// await waits for a commit (one write of the store), which may be nil.
func (n *Node) await(ctx context.Context, c *commit) error {
	if c == nil {
		return nil
	}

	n.storeSoon()
	if err := n.wait(ctx, c.done); err != nil {
		return err
	}

	return c.err
}

// Prune deletes the dormant variables from the store: those outside the interest, and those that this build lacks. It also
// abandons the variables that Status.Undelivered counts, so any of their writes that no other node has are lost. Invariants
// forget that they have acted for these variables. If ctx ends first, Prune may have taken effect: call it again to be sure.
func (n *Node) Prune(ctx context.Context) error {
	return n.changeStore(ctx, func() error {
		return n.locked(func() error {
			if err := ctx.Err(); err != nil { // changeStore may have returned to its caller already
				return err
			}

			n.machine.Abandon()
			buf, interest := &n.writeBuffer, n.machine.Interest()
			for _, id := range buf.storedOutside(interest) {
				buf.deleteRecords(id, 0)
				buf.setDelivered(id, false)
				delete(buf.storedSizes, id)
				delete(buf.dirty, id)
			}

			for id := range buf.invariantRecords {
				if p := n.kinds[id.Kind()].Process(); p == nil || !interest.Has(wire.NewID(p.Of, id.Key())) {
					buf.setInvariantRecord(id, nil)
				}
			}

			return nil
		})
	})
}
