package commit

import (
	"errors"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file stores a region's log: the GlobalEntry values of all origins, kept until the other regions have them. It is not
// the Raft log. regions.go appends to it, regions_export.go reads it, and trim drops what all regions have or what is over
// the bound.

// The log of a region is rows, so it takes no memory. Deltas stand apart from their entries, under the tags of their variables. So a
// deletion finds them without reading the log. A row that cannot be read counts as absent, and the ledger has halted then.
const (
	regionRows = replicatedRows + "g"
	entryRow   = regionRows + "e" // then origin and number; its value is the loggedEntry
	deltaRow   = regionRows + "d" // then tag, origin, number and index; its value is the GlobalChange
	nameRow    = regionRows + "n" // then the tag; its value is the globalName

	// trimAtOnce is about how many rows one command removes from the log. No block commits meanwhile.
	trimAtOnce = 4096
)

const (
	// RegionRows is the prefix of all rows of a region.
	RegionRows = regionRows
	// GlobalNameRows is the prefix of the rows with the keys of global variables. A deletion replaces such a row, and does not remove it.
	GlobalNameRows = nameRow
)

// loggedEntry is a GlobalEntry without keys and deltas.
//
//pb:options append=*body decode=decodeLoggedEntry
type loggedEntry struct {
	order   uint64         `pb:"1"` // among the entries of all origins
	era     uint64         `pb:"2"`
	size    int            `pb:"3"` // what it counted when it was logged
	erases  bool           `pb:"4"`
	changes []loggedChange `pb:"5"`
}

type loggedChange struct {
	kind    string `pb:"1"`
	tag     Tag    `pb:"2,omitzero,get=DecodeTag"`
	deletes bool   `pb:"3"`
}

// globalName is kept for each global variable that was ever changed. A deleted one loses its key.
//
//pb:options append=body decode=decodeGlobalName
type globalName struct {
	variable wire.ID `pb:"1=Kind 2=Key"`
	deleted  Serial  `pb:"3,omitzero"` // this region's own entry with the deletion
}

func (n globalName) isDeleted() bool { return n.deleted.Number != 0 }

func (r *regions) nameOf(tag Tag) (_ globalName, ok bool) {
	row, ok := r.rows.Row(nameRow + string(tag[:]))
	name, _ := decodeGlobalName([]byte(row)) // only this file writes it
	return name, ok
}

// entryName ends the keys of the rows of one entry.
func entryName(origin crdt.Actor, number uint64) string {
	return bigEndian(uint64(origin)) + bigEndian(number)
}

func deltaKey(tag Tag, entry string, index int) string {
	return deltaRow + string(tag[:]) + entry + bigEndian(uint64(index))
}

// log appends the next entry of an origin. One that all other regions have is trimmed at once, and leaves only its names.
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

// putNames notes the variables that have deltas among some changes.
func (r *regions) putNames(changes []GlobalChange) {
	for _, c := range changes {
		if !c.IsDeletion() {
			tag := TagOf(c.Variable)
			r.rows.PutRow(nameRow+string(tag[:]), string(globalName{variable: c.Variable}.body(nil)))
		}
	}
}

// putEntry writes the rows of an entry, and returns its size. It has no delta of a deleted variable.
func (r *regions) putEntry(e GlobalEntry) (size int) {
	name := entryName(e.Origin, e.Number)
	logged := loggedEntry{order: r.logged, era: e.Era, size: globalCost + sizeOfChanges(e.Changes), erases: e.Erases}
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

// entryOf completes an entry. A deletion stands in place of each delta that a deletion has taken out. So a region that gets the
// entry never shows the rest of the block beside the old value of that variable.
func (r *regions) entryOf(origin crdt.Actor, number uint64, logged loggedEntry) (GlobalEntry, error) {
	e := GlobalEntry{Serial: Serial{origin, number, logged.era}, Erases: logged.erases}
	if logged.size == 0 { // each entry counts globalCost at least, so its row was not found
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

// trimmableUpTo returns up to which entry of an origin the log may be trimmed: all other regions have it.
func (r *Region) trimmableUpTo(o *Origin) uint64 {
	number := o.Number
	for _, other := range r.Others {
		if !other.Removed {
			number = min(number, other.Has.Of(o.ID))
		}
	}

	return number
}

// Untidy says that the ledger has work to do, and waits for a [Tidy].
func (r *Region) Untidy() bool {
	for i := range r.Origins {
		if o := &r.Origins[i]; o.Trimmed < r.trimmableUpTo(o) {
			return true
		}
	}

	return r.Pressed()
}

// Pressed says that some of the work of [Region.Untidy] is urgent: the log is over its bound, a transfer waits to be joined,
// pieces of a discarded transfer are still stored, or deleted data is. Trimming entries that all other regions have is not
// urgent: they only take room.
func (r *Region) Pressed() bool {
	return r.LogBytes > r.LogLimit || r.Stage.Whole || r.Stage.removed < r.Stage.stale || r.Scrubbing()
}

// trim removes about so many rows of the entries that all other regions have. While the log is over its bound it removes more of
// those, and then the oldest.
func (r *regions) trim(rows int) {
	removed := 0
	overflows := func() bool { return r.LogBytes > r.LogLimit && removed < trimAtOnce }
	for i := range r.Origins {
		o := &r.Origins[i]
		for upTo := r.trimmableUpTo(o); o.Trimmed < upTo && (removed < rows || overflows()); {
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

// logReader merges the entries of all origins after a vector, in the order in which this ledger has applied them. It has the next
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

// first returns nil at the end of the log.
func (all logReader) first() (first *nextEntry) {
	for i := range all {
		if e := &all[i]; e.number <= e.last && (first == nil || e.order < first.order) {
			first = e
		}
	}

	return first
}

// read returns the entries after a vector that covers Trimmed. They have up to room bytes, or there is only one. Deletions end
// them sooner. all says that they reach the end of the log. The cost depends only on what it returns.
func (r *regions) read(after Vector, room int) (entries []GlobalEntry, all bool, _ error) {
	reader := r.newLogReader(after)
	for next := reader.first(); next != nil; next = reader.first() {
		if room < next.size && len(entries) > 0 {
			return entries, false, nil
		}

		e, err := r.entryOf(next.origin, next.number, next.loggedEntry)
		if err != nil {
			return nil, false, err
		}

		entries = append(entries, e)
		room = room - globalCost - CostOf(e.Changes...)
		next.number++
		if next.number <= next.last {
			next.loggedEntry = r.loggedAt(next.origin, next.number)
		}
	}

	return entries, true, nil
}
