package commit

import (
	"errors"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file stores a region's log: the GlobalEntry values of all origins (see [Origin]), kept until the other regions have them. It
// is not the Raft log. regions.go appends to it, regions_export.go reads it, and trim drops the entries that all regions have or
// that exceed the size limit.

// The log of a region is stored as rows, so it need not be in memory. Deltas are stored separately from their entries, under the
// tags of their variables, so that a deletion can find them without reading the log. A row that cannot be read is treated as
// absent, and the ledger halts.
const (
	regionRows = replicatedRows + "g"
	entryRow   = regionRows + "e" // followed by origin and number; the value is a loggedEntry
	deltaRow   = regionRows + "d" // followed by tag, origin, number and index; the value is a GlobalChange
	nameRow    = regionRows + "n" // followed by the tag; the value is a globalName

	// trimBatchSize is approximately how many rows one command removes from the log. No transaction can commit in the meantime.
	trimBatchSize = 4096
)

const (
	// RegionRows is the prefix of all rows of a region.
	RegionRows = regionRows
	// GlobalNameRows is the prefix of the rows that hold the keys of global variables. A deletion overwrites such a row instead
	// of removing it.
	GlobalNameRows = nameRow
)

// loggedEntry is a GlobalEntry without keys and deltas.
//
//pb:options append=*body decode=decodeLoggedEntry
type loggedEntry struct {
	order uint64 `pb:"1"` // its position among the entries of all origins
	// restoreEpoch is the epoch of the origin's ledger when it created the entry (Serial.Era).
	restoreEpoch uint64         `pb:"2"`
	size         int            `pb:"3"` // the size that it counted when it was logged
	erases       bool           `pb:"4"`
	changes      []loggedChange `pb:"5"`
}

type loggedChange struct {
	kind    string `pb:"1"`
	tag     Tag    `pb:"2,omitzero,get=DecodeTag"`
	deletes bool   `pb:"3"`
}

// globalName is kept for each global variable that has ever been changed. When the variable is deleted, its key is removed.
//
//pb:options append=body decode=decodeGlobalName
type globalName struct {
	variable wire.ID `pb:"1=Kind 2=Key"`
	deleted  Serial  `pb:"3,omitzero"` // this region's own entry with the deletion
}

func (n globalName) isDeleted() bool { return n.deleted.Number != 0 }

func (r *regions) nameOf(tag Tag) (_ globalName, ok bool) {
	row, ok := r.rows.Row(nameRow + string(tag[:]))
	name, _ := decodeGlobalName([]byte(row)) // cannot fail: only this package writes the row
	return name, ok
}

// entryName returns the part of a row key that identifies an entry.
func entryName(origin crdt.Actor, number uint64) string {
	return bigEndian(uint64(origin)) + bigEndian(number)
}

func deltaKey(tag Tag, entry string, index int) string {
	return deltaRow + string(tag[:]) + entry + bigEndian(uint64(index))
}

// log appends the next entry of an origin. An entry that all other regions already have is trimmed immediately, and only the
// names of its variables are stored.
func (r *regions) log(o *Origin, e GlobalEntry) {
	o.advance(e)
	r.logged++
	r.changed = true

	if o.Trimmed+1 == o.Number && r.trimmableUpTo(o) == o.Number {
		o.Trimmed++
		r.putNames(e.Changes)
	} else {
		r.LogBytes += uint64(r.putEntry(e))
	}
}

// putNames stores the names of the variables that have deltas among changes.
func (r *regions) putNames(changes []GlobalChange) {
	for _, c := range changes {
		if !c.IsDeletion() {
			tag := TagOf(c.Variable)
			r.rows.PutRow(nameRow+string(tag[:]), string(globalName{variable: c.Variable}.body(nil)))
		}
	}
}

// putEntry writes the rows of an entry, and returns its size. The entry must contain no delta of a deleted variable.
func (r *regions) putEntry(e GlobalEntry) (size int) {
	name := entryName(e.Origin, e.Number)
	logged := loggedEntry{order: r.logged, restoreEpoch: e.Era, size: globalCost + sizeOfChanges(e.Changes), erases: e.Erases}
	for i, c := range e.Changes {
		tag := c.Deletes
		if !c.IsDeletion() {
			tag = TagOf(c.Variable)
			r.rows.AddRow(deltaKey(tag, name, i), string(c.body(nil)))
		}

		logged.changes = append(logged.changes, loggedChange{c.Variable.Kind(), tag, c.IsDeletion()})
	}

	r.putNames(e.Changes)
	r.rows.AddRow(entryRow+name, string(logged.body(nil)))
	return logged.size
}

func (r *regions) loggedAt(origin crdt.Actor, number uint64) loggedEntry {
	row, _ := r.rows.Row(entryRow + entryName(origin, number))
	e, _ := decodeLoggedEntry([]byte(row))
	return e
}

var errLogRow = errors.New("commit: a row of the region's log cannot be read")

// entryOf reconstructs a full entry. Each delta that a deletion has removed is replaced by that deletion. So a region that
// receives the entry never shows the rest of the transaction together with the old value of that variable.
func (r *regions) entryOf(origin crdt.Actor, number uint64, logged loggedEntry) (GlobalEntry, error) {
	e := GlobalEntry{Serial: Serial{origin, number, logged.restoreEpoch}, Erases: logged.erases}
	if logged.size == 0 { // every entry counts at least globalCost, so its row was not found
		return e, errLogRow
	}

	for i, c := range logged.changes {
		change := deletionOf(c.kind, c.tag)
		if !c.deletes {
			if row, ok := r.rows.Row(deltaKey(c.tag, entryName(origin, number), i)); ok {
				change, _ = decodeGlobalChange([]byte(row))
			} else if name, _ := r.nameOf(c.tag); !name.isDeleted() { // only a deletion may have removed the row
				return e, errLogRow
			}
		}

		e.Changes = append(e.Changes, change)
	}

	return e, nil
}

// removeEntry removes the rows of an entry.
func (r *regions) removeEntry(origin crdt.Actor, number uint64) loggedEntry {
	name := entryName(origin, number)
	e := r.loggedAt(origin, number)
	for i, c := range e.changes {
		if !c.deletes {
			r.rows.RemoveRow(deltaKey(c.tag, name, i))
		}
	}

	r.rows.RemoveRow(entryRow + name)
	return e
}

// trimmableUpTo returns the last entry of an origin that all other regions have. The log may be trimmed up to that entry.
func (r *Region) trimmableUpTo(o *Origin) uint64 {
	number := o.Number
	for _, other := range r.Others {
		if !other.Removed {
			number = min(number, other.Has.Of(o.ID))
		}
	}

	return number
}

// Untidy reports whether the ledger has maintenance work to do, and needs a [Tidy].
func (r *Region) Untidy() bool {
	for i := range r.Origins {
		if o := &r.Origins[i]; o.Trimmed < r.trimmableUpTo(o) {
			return true
		}
	}

	return r.Pressed()
}

// Pressed reports whether some of the work of [Region.Untidy] is urgent: the log exceeds its limit, a state transfer is waiting to
// be joined, or chunks of a discarded transfer or deleted data are still stored. Trimming entries that all other regions have is
// not urgent, because they only use space.
func (r *Region) Pressed() bool {
	return r.LogBytes > r.LogLimit || r.Stage.Whole || r.Stage.removed < r.Stage.stale || r.Scrubbing()
}

// trim removes approximately maxRows rows of the entries that all other regions have. While the log exceeds its limit, it removes
// more of those entries, and then the oldest entries.
func (r *regions) trim(maxRows int) {
	removed := 0
	overflows := func() bool { return r.LogBytes > r.LogLimit && removed < trimBatchSize }
	for i := range r.Origins {
		o := &r.Origins[i]
		for upTo := r.trimmableUpTo(o); o.Trimmed < upTo && (removed < maxRows || overflows()); {
			removed += r.trimOne(o)
		}
	}

	for overflows() {
		oldest := r.newLogReader(r.Trimmed()).first()
		if oldest == nil { // the store has failed
			return
		}
		removed += r.trimOne(r.origin(oldest.origin))
	}
}

// trimOne removes the oldest entry of an origin, and returns the number of its rows.
func (r *regions) trimOne(o *Origin) (rows int) {
	o.Trimmed++
	e := r.removeEntry(o.ID, o.Trimmed)
	r.LogBytes -= uint64(e.size)
	return 1 + len(e.changes)
}

// logReader merges the entries of all origins after a vector, in the order in which this ledger applied them. It holds the next
// entry of each origin that has one.
type logReader []nextEntry

type nextEntry struct {
	origin       crdt.Actor
	number, last uint64
	loggedEntry
}

func (r *regions) newLogReader(after Vector) (all logReader) {
	for _, o := range r.Origins {
		if n := after.Of(o.ID); n < o.Number {
			all = append(all, nextEntry{o.ID, n + 1, o.Number, r.loggedAt(o.ID, n+1)})
		}
	}

	return all
}

// first returns the earliest unread entry, or nil at the end of the log.
func (all logReader) first() (first *nextEntry) {
	for i := range all {
		if e := &all[i]; e.number <= e.last && (first == nil || e.order < first.order) {
			first = e
		}
	}

	return first
}

// read returns the entries after a vector, which must cover Trimmed. They total at most maxBytes, unless there is only one.
// Deletions count as more than their size. reachedEnd reports whether the entries extend to the end of the log. The cost depends
// only on the size of the result.
func (r *regions) read(after Vector, maxBytes int) (entries []GlobalEntry, reachedEnd bool, _ error) {
	reader := r.newLogReader(after)
	for next := reader.first(); next != nil; next = reader.first() {
		if maxBytes < next.size && len(entries) > 0 {
			return entries, false, nil
		}

		e, err := r.entryOf(next.origin, next.number, next.loggedEntry)
		if err != nil {
			return nil, false, err
		}

		entries = append(entries, e)
		maxBytes = maxBytes - globalCost - CostOf(e.Changes...)
		next.number++
		if next.number <= next.last {
			next.loggedEntry = r.loggedAt(next.origin, next.number)
		}
	}

	return entries, true, nil
}
