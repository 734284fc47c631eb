package commit

import (
	"cmp"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the sending side of the link between regions. It reads the region's log, and builds the Import that another region
// appends to its own ledger 0. Any replica of ledger 0 can answer, even a lagging one. These methods change nothing. Their errors
// are either a *LinkError or the reason why the ledger has halted.

// Export returns the next entries for the region dest, whose version vector is seen. next is the vector that dest will have once it has
// applied them. The entries total at most maxBytes, unless there is only one. The receiver's own entries are omitted. If the
// error has the cause LinkTrimmed, the Import is valid but empty.
func (l *Ledger) Export(dest RegionID, seen Vector, maxBytes int) (_ Import, next Vector, _ error) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	r := l.regions
	if err := l.checkExport(dest, seen); err != nil {
		return Import{}, nil, err
	}

	c := r.emptyImport()

	// The receiver has all entries of its own [Origin], regardless of seen.
	if destOrigin := r.origin(dest.Origin()); destOrigin != nil {
		seen = seen.With(destOrigin.serial(destOrigin.Number))
	}

	if !seen.Covers(r.Trimmed()) {
		return c, seen, LinkTrimmed.Errorf("the log of region %q does not go back far enough, so region %q catches up by states", r.ID.Name, dest.Name)
	}

	// After covers the omitted entries. The receiver accepts the Import only if it has all of them.
	c.After = r.vector(func(o *Origin) uint64 { return min(o.Number, seen.Of(o.ID)) })
	entries, _, err := r.read(seen, min(maxBytes, MaxGlobalBytes))
	c.Entries = entries

	return c, withEntries(seen, entries), cmp.Or(l.haltErr(), err)
}

// ExportRest is [Ledger.Export] for the end of a state transfer whose states include the entries of seen. It returns a chunk with
// the changes of later entries. The chunk is marked Last if those entries reach the end of the log, and this ledger is not itself
// joining a state transfer. The caller numbers the chunk.
func (l *Ledger) ExportRest(dest RegionID, seen Vector, maxBytes int) (_ Import, next Vector, _ error) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	r := l.regions
	if err := l.checkExport(dest, nil); err != nil {
		return Import{}, nil, err
	}

	c := r.emptyImport()

	// The log may have dropped entries that the states lack, because the receiver has already received them from another region.
	// After covers those entries. If the receiver lacks one of them, it discards the transfer.
	c.After = slices.DeleteFunc(r.Trimmed(), func(s Serial) bool { return s.Number <= seen.Of(s.Origin) })
	seen = seen.With(c.After...)
	entries, reachedEnd, err := r.read(seen, min(maxBytes, MaxGlobalBytes))
	c.Piece = &Piece{Last: reachedEnd && r.Serves()}
	for _, e := range entries {
		c.Piece.Changes = append(c.Piece.Changes, e.Changes...)
	}

	if c.Piece.Last {
		c.Piece.Origins = slices.Clone(r.Origins)
	}

	return c, withEntries(seen, entries), cmp.Or(l.haltErr(), err)
}

// ExportNothing returns an Import without entries, to which the caller adds a chunk.
func (l *Ledger) ExportNothing(dest RegionID) (Import, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.regions.emptyImport(), l.checkExport(dest, nil)
}

func (l *Ledger) checkExport(dest RegionID, seen Vector) error {
	if err := cmp.Or(l.regions.admit(dest), l.regions.Contradicts(seen)); err != nil {
		return err
	}
	return l.haltErr()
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

// Era returns the id of the ledger's current epoch, which changes whenever the ledger may have been rolled back. It is never 0.
func (l *Ledger) Era() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.regions.epoch()
}

// GlobalPage is one page of the global variables that have ever been changed, ordered by tag.
type GlobalPage struct {
	Alive   []wire.ID
	Deleted []GlobalChange
	// Last is the greatest of their tags. It is zero if the page is empty.
	Last Tag
}

// GlobalVariables returns at most limit global variables whose tags follow after.
func (l *Ledger) GlobalVariables(after Tag, limit int) (GlobalPage, error) {
	l.mu.RLock()
	rows := l.regions.rows.CaptureRows()
	l.mu.RUnlock()
	return readPage(rows, after, limit)
}

// readPage reads one GlobalPage from rows, and releases rows.
func readPage(rows CapturedRows, after Tag, limit int) (page GlobalPage, _ error) {
	defer rows.Release()

	err := rows.Scan(nameRow, string(after[:])+"\x00", func(key, row string) bool {
		copy(page.Last[:], key[len(nameRow):])
		if name, _ := decodeGlobalName([]byte(row)); name.isDeleted() {
			page.Deleted = append(page.Deleted, deletionOf(name.variable.Kind(), page.Last))
		} else {
			page.Alive = append(page.Alive, name.variable)
		}

		return len(page.Alive)+len(page.Deleted) < limit
	})

	return page, err
}

// Undeleted returns the names of the other regions that have not confirmed the deletion of a global variable. It returns all of
// them if this region has not deleted the variable.
func (l *Ledger) Undeleted(variable wire.ID) []string {
	l.mu.RLock()
	defer l.mu.RUnlock()
	name, _ := l.regions.nameOf(TagOf(variable))
	return l.regions.otherNames(func(other LinkedRegion) bool { return !name.isDeleted() || !other.Has.Covers(Vector{name.deleted}) })
}
