package commit

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
)

// This file stores index rows alongside a ledger's states. When a write commits, the ledger only appends it to a queue, which
// also consists of rows (derivedQueues.queue). Later, a goroutine of cluster/silo/internal/indexes reads that queue, runs the
// application's code, and replaces the queued rows with index rows in one Change. A state type is a grain kind together with a
// state number (stateTypeOf). Each Derived is registered under a name that its caller chooses.

// Derived is a set of rows that a silo derives from the states of one kind and number, using the application's code. That code
// may be slow, so the ledger does not call it, and only queues each write. The rows and the queue are stored alongside the sorted
// indexes ([Lister]), so a checkpoint has them and the states as of the same moment. They may differ between replicas.
//
// Only one goroutine may change a Derived, but any goroutine may capture it (take a read-only, point-in-time copy). All methods
// fail after the ledger has been restored.
type Derived struct {
	ledger     *Ledger
	generation uint64
	prefix     string
}

// Prefixes of row keys.
const (
	derivedNameRow = "X"    // followed by the name; the value is the state type, or empty while the rows are being dropped
	derivedRow     = "x"    // followed by the length-prefixed name and the caller's key
	queuedRow      = "\x00" // in place of a caller's key, then position and grain key; the value is empty for a deletion, else a byte and the state
)

// ErrRestored reports that a restore has replaced the ledger's rows. Call [Ledger.Derive] again.
var ErrRestored = errors.New("the ledger was restored")

// derivedQueues holds the rows of every Derived of a ledger, and queues writes for them. The zero value is empty.
type derivedQueues struct {
	rows       Rows              // shared with the sorted indexes
	stateTypes map[string]string // by name; the value is empty while the rows of that name are being dropped
}

// open loads the registered names from rows, which are shared with the sorted indexes and may be nil.
func (q *derivedQueues) open(rows Rows) {
	if rows == nil {
		return
	}

	captured := rows.CaptureRows()
	defer captured.Release()

	q.rows = rows
	q.stateTypes = map[string]string{}
	_ = captured.Scan(derivedNameRow, "", func(key, stateType string) bool { // after an error the ledger has halted
		q.stateTypes[key[len(derivedNameRow):]] = stateType
		return true
	})
}

// register starts queueing the writes of a state type under a name.
func (q *derivedQueues) register(name, stateType string) {
	q.stateTypes[name] = stateType
	q.rows.PutRow(derivedNameRow+name, stateType)
}

// unregister removes a name whose rows have been dropped.
func (q *derivedQueues) unregister(name string) {
	delete(q.stateTypes, name)
	q.rows.RemoveRow(derivedNameRow + name)
}

// change implements [Derived.Change] for the rows under a prefix.
func (q *derivedQueues) change(prefix string, rows map[string]string) {
	for key, value := range rows {
		if value == "" {
			q.rows.RemoveRow(prefix + key)
		} else {
			q.rows.PutRow(prefix+key, value)
		}
	}
}

func encodePosition(pos uint64) string { return string(binary.BigEndian.AppendUint64(nil, pos)) }

// queue is called with each write that commits.
func (q *derivedQueues) queue(w Write, pos uint64) {
	if len(q.stateTypes) == 0 {
		return
	}

	written := stateTypeOf(w.Key.Grain.Kind(), w.Key.State)
	for name, stateType := range q.stateTypes {
		if stateType != written {
			continue
		}

		value := ""
		if !w.Delete {
			value = "=" + string(w.Value)
		}

		q.rows.PutRow(indexKey(derivedRow, name)+queuedRow+encodePosition(pos)+w.Key.Grain.Key(), value)
	}
}

// DerivedNames returns the names that have rows.
func (l *Ledger) DerivedNames() []string {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Collect(maps.Keys(l.states.derived.stateTypes))
}

// Derive returns the rows of a name. A new name has no rows, and writes are queued for it from now on. The ledger must have a
// Lister.
func (l *Ledger) Derive(ctx context.Context, name, kind string, state uint32) (*Derived, error) {
	for stateType := stateTypeOf(kind, state); ; {
		l.mu.Lock()
		if existing, ok := l.states.derived.stateTypes[name]; !ok || existing == stateType {
			defer l.mu.Unlock()
			return l.registerDerived(name, stateType), l.haltErr()
		}
		l.mu.Unlock()

		// The name has rows of another state type, or an earlier drop of it did not finish. Remove those rows first.
		if err := l.DropDerived(ctx, name); err != nil {
			return nil, err
		}
	}
}

func (l *Ledger) registerDerived(name, stateType string) *Derived {
	l.states.derived.register(name, stateType)
	return &Derived{l, l.generation, indexKey(derivedRow, name)}
}

// DropDerived removes the rows of a name, a few at a time.
func (l *Ledger) DropDerived(ctx context.Context, name string) error {
	const batchSize = 512
	l.mu.Lock()
	d := l.registerDerived(name, "") // no write has the empty state type, so none is queued from here on
	l.mu.Unlock()

	for from, hasMore := "", true; hasMore; {
		rows, err := d.Capture()
		if err != nil {
			return err
		}

		removals := map[string]string{}
		err = rows.Scan("", from, func(key, _ string) bool {
			removals[key] = ""
			from = key
			return len(removals) < batchSize
		})

		rows.Release()
		if err := cmp.Or(err, d.Change(removals), ctx.Err()); err != nil {
			return err
		}

		hasMore = len(removals) == batchSize
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if err := d.check(); err != nil {
		return err
	}

	l.states.derived.unregister(name)
	return nil
}

func (d *Derived) check() error {
	if d.ledger.generation != d.generation {
		return ErrRestored
	}
	return d.ledger.haltErr()
}

// Change replaces rows atomically. An empty value removes the row. No new key may begin with a zero byte.
func (d *Derived) Change(rows map[string]string) error {
	l := d.ledger
	l.mu.Lock()
	defer l.mu.Unlock()

	if err := d.check(); err != nil {
		return err
	}

	l.states.derived.change(d.prefix, rows)
	return l.states.err()
}

// DerivedRows is a [Derived] at one moment.
type DerivedRows struct {
	CapturedRows
	prefix string
}

// Capture returns the rows as they are now. The caller must release them.
func (d *Derived) Capture() (DerivedRows, error) {
	d.ledger.mu.RLock()
	defer d.ledger.mu.RUnlock()

	if err := d.check(); err != nil {
		return DerivedRows{}, err
	}

	return DerivedRows{d.ledger.states.derived.rows.CaptureRows(), d.prefix}, nil
}

// Scan implements CapturedRows.
func (r DerivedRows) Scan(prefix, from string, each func(key, value string) bool) error {
	return r.CapturedRows.Scan(r.prefix+prefix, from, func(key, value string) bool { return each(key[len(r.prefix):], value) })
}

// Queued is a write that the derived rows do not reflect yet. Remove its Row in the same change that applies it.
type Queued struct {
	Row    string
	Pos    uint64
	Key    string // of the grain
	Value  []byte
	Delete bool
}

// Queue calls each with the queued writes after a position, in order, until each returns false.
func (r DerivedRows) Queue(after uint64, each func(Queued) bool) error {
	return r.Scan(queuedRow, encodePosition(after+1), func(row, value string) bool {
		position := row[len(queuedRow):]
		q := Queued{Row: row, Pos: binary.BigEndian.Uint64([]byte(position[:8])), Key: position[8:], Delete: value == ""}
		if !q.Delete {
			q.Value = []byte(value[1:])
		}

		return each(q)
	})
}
