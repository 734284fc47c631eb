package commit

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
)

// This file stores the rows of indexes beside a ledger's states. When a write commits, the ledger only appends it to a queue
// of rows (derivedQueues.queue). Later, a goroutine of cluster/silo/internal/indexes reads that queue, runs the
// application's code, and replaces the queued rows by index rows in one Change. In this file a family is a kind and a state
// number (familyOf), and the owner is the code that uses a Derived.

// Derived is rows that a silo makes of the states of one kind and number, by the application's code. That code may be slow, so
// the ledger does not call it. The ledger only queues each write. The rows and the queue lie beside the lists, so a checkpoint
// has them with the states of one moment. Replicas may differ in them.
//
// One goroutine changes a Derived, and any may capture it. All methods fail after the ledger was restored.
type Derived struct {
	ledger     *Ledger
	generation uint64
	prefix     string
}

// The first bytes of the keys of rows.
const (
	derivedNameRow = "X"    // name: the family, or nothing while the rows are dropped
	derivedRow     = "x"    // name with its length, and then the owner's key
	queuedRow      = "\x00" // as an owner's key; position, the grain's key: nothing for a deletion, else a byte and the value
)

// ErrRestored says that a ledger has other rows now. Call [Ledger.Derive] again.
var ErrRestored = errors.New("the ledger was restored")

// derivedQueues has the rows of all Derived of a ledger, and queues writes for them. The zero value has none.
type derivedQueues struct {
	rows     Rows              // those of the lists
	families map[string]string // by name; empty while the rows of that name are dropped
}

// open reads the names in the rows of the lists, which may be nil.
func (q *derivedQueues) open(rows Rows) {
	if rows == nil {
		return
	}

	now := rows.CaptureRows()
	defer now.Release()

	q.rows = rows
	q.families = map[string]string{}
	_ = now.Scan(derivedNameRow, "", func(key, family string) bool { // after an error the ledger has halted
		q.families[key[len(derivedNameRow):]] = family
		return true
	})
}

// follow has the writes of a family queued under a name from now on.
func (q *derivedQueues) follow(name, family string) {
	q.families[name] = family
	q.rows.PutRow(derivedNameRow+name, family)
}

// forget removes a name whose rows are gone.
func (q *derivedQueues) forget(name string) {
	delete(q.families, name)
	q.rows.RemoveRow(derivedNameRow + name)
}

// change is [Derived.Change] for the rows under a prefix.
func (q *derivedQueues) change(prefix string, rows map[string]string) {
	for key, value := range rows {
		if value == "" {
			q.rows.RemoveRow(prefix + key)
		} else {
			q.rows.PutRow(prefix+key, value)
		}
	}
}

func queuedAt(pos uint64) string { return string(binary.BigEndian.AppendUint64(nil, pos)) }

// queue is called with each write that commits.
func (q *derivedQueues) queue(w Write, pos uint64) {
	if len(q.families) == 0 {
		return
	}

	written := familyOf(w.Key.Grain.Kind(), w.Key.State)
	for name, family := range q.families {
		if family != written {
			continue
		}

		value := ""
		if !w.Delete {
			value = "=" + string(w.Value)
		}

		q.rows.PutRow(listKey(derivedRow, name)+queuedRow+queuedAt(pos)+w.Key.Grain.Key(), value)
	}
}

// DerivedNames returns the names that have rows.
func (l *Ledger) DerivedNames() []string {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Collect(maps.Keys(l.states.derived.families))
}

// Derive returns the rows of a name. If it is new, there are none, and writes are queued from now on. The ledger must have a Lister.
func (l *Ledger) Derive(ctx context.Context, name, kind string, state uint32) (*Derived, error) {
	for family := familyOf(kind, state); ; {
		l.mu.Lock()
		if had, ok := l.states.derived.families[name]; !ok || had == family {
			defer l.mu.Unlock()
			return l.nameDerived(name, family), l.halt()
		}
		l.mu.Unlock()

		// The name has rows of another family, or a drop of it was left unfinished. Those rows go first.
		if err := l.DropDerived(ctx, name); err != nil {
			return nil, err
		}
	}
}

func (l *Ledger) nameDerived(name, family string) *Derived {
	l.states.derived.follow(name, family)
	return &Derived{l, l.generation, listKey(derivedRow, name)}
}

// DropDerived removes the rows of a name, a few at a time.
func (l *Ledger) DropDerived(ctx context.Context, name string) error {
	const atOnce = 512
	l.mu.Lock()
	d := l.nameDerived(name, "") // no write has the empty family, so none is queued from here on
	l.mu.Unlock()

	for from, more := "", true; more; {
		rows, err := d.Capture()
		if err != nil {
			return err
		}

		gone := map[string]string{}
		err = rows.Scan("", from, func(key, _ string) bool {
			gone[key] = ""
			from = key
			return len(gone) < atOnce
		})

		rows.Release()
		if err := cmp.Or(err, d.Change(gone), ctx.Err()); err != nil {
			return err
		}

		more = len(gone) == atOnce
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if err := d.check(); err != nil {
		return err
	}

	l.states.derived.forget(name)
	return nil
}

func (d *Derived) check() error {
	if d.ledger.generation != d.generation {
		return ErrRestored
	}
	return d.ledger.halt()
}

// Change replaces rows together. An empty value removes one. No new key may begin with a zero byte.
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

// Capture returns the rows as they are now. Release them.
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

// Queued is a write that the rows do not show yet. Remove its Row in the change that shows it.
type Queued struct {
	Row    string
	Pos    uint64
	Key    string // of the grain
	Value  []byte
	Delete bool
}

// Queue calls each with the writes after a position, in order, until that returns false.
func (r DerivedRows) Queue(after uint64, each func(Queued) bool) error {
	return r.Scan(queuedRow, queuedAt(after+1), func(row, value string) bool {
		position := row[len(queuedRow):]
		q := Queued{Row: row, Pos: binary.BigEndian.Uint64([]byte(position[:8])), Key: position[8:], Delete: value == ""}
		if !q.Delete {
			q.Value = []byte(value[1:])
		}

		return each(q)
	})
}
