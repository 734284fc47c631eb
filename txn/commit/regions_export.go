package commit

import (
	"cmp"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the sending side of the link between regions: it reads the region's log, and makes the Import that another
// region appends to its own ledger 0. Any replica of ledger 0 can answer, even one that lags. These methods change nothing.
// Their errors are a *LinkError, or say that the ledger has halted.

// Export returns the next entries for the region to, whose vector is has. next is its vector once it has taken them. The
// entries have up to room bytes, or there is only one. The receiver's own entries are left out. With the cause LinkTrimmed
// the Import is valid, and empty.
func (l *Ledger) Export(to RegionID, has Vector, room int) (_ Import, next Vector, _ error) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	r := l.regions
	if err := l.mayExport(to, has); err != nil {
		return Import{}, nil, err
	}

	c := r.emptyImport()

	// The receiver has all entries of its own origin, whatever has says.
	if theirs := r.origin(to.Origin()); theirs != nil {
		has = has.With(theirs.serial(theirs.Number))
	}

	if !has.Covers(r.Trimmed()) {
		return c, has, LinkTrimmed.Errorf("the log of region %q does not go back far enough, so region %q catches up by states", r.ID.Name, to.Name)
	}

	// After names the entries that are left out. The receiver takes the Import only if it has them all.
	c.After = r.vector(func(o *Origin) uint64 { return min(o.Number, has.Of(o.ID)) })
	entries, _, err := r.read(has, min(room, MaxGlobalBytes))
	c.Entries = entries

	return c, withEntries(has, entries), cmp.Or(l.halt(), err)
}

// ExportRest is [Ledger.Export] for the end of a transfer of states, which include the entries of has. It returns a piece with
// the changes of later entries. The piece is the Last if these reach the end of the log, and the ledger is joining no states itself.
// The caller numbers the piece.
func (l *Ledger) ExportRest(to RegionID, has Vector, room int) (_ Import, next Vector, _ error) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	r := l.regions
	if err := l.mayExport(to, nil); err != nil {
		return Import{}, nil, err
	}

	c := r.emptyImport()

	// The log may have dropped entries that the states lack, because the receiver has got them from another region. After names
	// them. If the receiver lacks one, it discards the transfer.
	c.After = slices.DeleteFunc(r.Trimmed(), func(s Serial) bool { return s.Number <= has.Of(s.Origin) })
	has = has.With(c.After...)
	entries, all, err := r.read(has, min(room, MaxGlobalBytes))
	c.Piece = &Piece{Last: all && r.Serves()}
	for _, e := range entries {
		c.Piece.Changes = append(c.Piece.Changes, e.Changes...)
	}

	if c.Piece.Last {
		c.Piece.Origins = slices.Clone(r.Origins)
	}

	return c, withEntries(has, entries), cmp.Or(l.halt(), err)
}

// ExportNothing returns an Import without entries, to which the caller adds a piece.
func (l *Ledger) ExportNothing(to RegionID) (Import, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.regions.emptyImport(), l.mayExport(to, nil)
}

func (l *Ledger) mayExport(to RegionID, has Vector) error {
	if err := cmp.Or(l.regions.admit(to), l.regions.Contradicts(has)); err != nil {
		return err
	}
	return l.halt()
}

func (r *regions) emptyImport() Import {
	return Import{From: r.ID, Has: r.Has(), Purged: r.Purged, Dropped: r.Dropped}
}

func withEntries(v Vector, entries []GlobalEntry) Vector {
	serials := make([]Serial, len(entries))
	for i, e := range entries {
		serials[i] = e.Serial
	}
	return v.With(serials...)
}

// Era names the present era of the ledger. It is never 0.
func (l *Ledger) Era() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.regions.era()
}

// GlobalPage is some of the global variables that were ever changed, in the order of their tags.
type GlobalPage struct {
	Alive   []wire.ID
	Deleted []GlobalChange
	// Last is the greatest of their tags. It is zero if the page is empty.
	Last Tag
}

// GlobalVariables returns up to so many of those after a tag.
func (l *Ledger) GlobalVariables(after Tag, most int) (GlobalPage, error) {
	l.mu.RLock()
	rows := l.regions.rows.CaptureRows()
	l.mu.RUnlock()
	return readPage(rows, after, most)
}

// readPage releases the rows.
func readPage(rows CapturedRows, after Tag, most int) (page GlobalPage, _ error) {
	defer rows.Release()

	err := rows.Scan(nameRow, string(after[:])+"\x00", func(key, row string) bool {
		copy(page.Last[:], key[len(nameRow):])
		if name, _ := decodeGlobalName([]byte(row)); name.isDeleted() {
			page.Deleted = append(page.Deleted, deletionOf(name.variable.Kind(), page.Last))
		} else {
			page.Alive = append(page.Alive, name.variable)
		}

		return len(page.Alive)+len(page.Deleted) < most
	})

	return page, err
}

// Undeleted names the other regions that have not confirmed the deletion of a global variable. That is all of them if this region
// has not deleted it.
func (l *Ledger) Undeleted(variable wire.ID) []string {
	l.mu.RLock()
	defer l.mu.RUnlock()
	name, _ := l.regions.nameOf(TagOf(variable))
	return l.regions.others(func(other LinkedRegion) bool { return !name.isDeleted() || !other.Has.Covers(Vector{name.deleted}) })
}
