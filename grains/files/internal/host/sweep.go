package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file removes bytes that no file has any more. Three paths lead to remove: Tidy, on one goroutine of each silo, for
// what that silo has just released; Sweep, which one silo runs periodically over all notes; and Erase, for one key. remove
// skips the names that any silo uses. For each other name it deletes the bytes at the provider, and only then the note.

const (
	// Silos are asked about askedAtOnce names at a time, and removedAtOnce of them are removed together.
	askedAtOnce, removedAtOnce = 256, 8
	// removeTime bounds the removal of one name.
	removeTime = 30 * time.Second
	// refundTime is how long a deletion or a replacement waits for the old bytes to go.
	refundTime = 2 * time.Second
	// lateTime is how long the bytes of an abandoned upload are removed again and again. The provider may finish a request after
	// its sender has died or given up.
	lateTime = time.Hour
	// The pause between the scans of an erasure doubles within these bounds.
	firstPause, lastPause = 10 * time.Millisecond, 2 * time.Second
)

// removal asks Tidy to remove the bytes of a released name.
type removal struct {
	name  string
	tried func()
}

// tidy queues the bytes of a released record for Tidy. r may be zero. If the bytes count towards a quota, tidy waits up to
// refundTime for their removal, because the owner's next upload may need their room.
func (h *Host) tidy(ctx context.Context, r seam.Record) {
	if r.Name == "" {
		return
	}

	ctx, tried := context.WithTimeout(ctx, refundTime)
	defer tried()

	select {
	case h.released <- removal{r.Name, tried}:
		if r.Counted {
			<-ctx.Done()
		}
	default:
	}
}

// Tidy implements seam.Host.
func (h *Host) Tidy() {
	for {
		select {
		case first := <-h.released:
			all := []removal{first}
			notes := map[string]seam.Note{}

			for range len(h.released) {
				all = append(all, <-h.released)
			}

			for _, r := range all {
				notes[r.name] = seam.Note{Released: true}
			}

			_, _ = h.remove(h.silo.Life, notes) // The sweep tries again, and reports.
			for _, r := range all {
				r.tried()
			}
		case <-h.silo.Life.Done():
			return
		}
	}
}

// Sweep implements seam.Host.
func (h *Host) Sweep(ctx context.Context) error {
	notes, err := h.notes(ctx, func(seam.Note) bool { return true })
	if err == nil {
		_, err = h.remove(ctx, notes)
	}
	return err
}

// Erase deletes a file, and removes all bytes that its key has had. It fails if some of them are still in use. It implements
// seam.Host.
func (h *Host) Erase(ctx context.Context, id wire.ID) (existed bool, _ error) {
	old, err := h.delete(ctx, id, nil)
	if err != nil {
		return false, err
	}

	existed = old.Name != ""
	notes, err := h.notesOf(ctx, fileOf(id))
	if err != nil {
		return existed, err
	}

	kept, err := h.remove(ctx, notes)
	if err == nil && kept {
		err = errors.New("a backup, a download or an upload still uses its bytes. Wait for that, or end it with Revoke")
	}

	return existed, err
}

// notesOf returns all notes of a file. With several ledgers, a block may have committed in one and not yet be applied in
// another, so a scan may lack its notes. The file's checksum is the sum of checksumTerm over its notes, and is read in a
// block. notesOf scans until its notes have that sum.
func (h *Host) notesOf(ctx context.Context, file string) (map[string]seam.Note, error) {
	for pause := firstPause; ; pause *= 2 {
		var missing int64
		if err := h.change(ctx, func(v *values) error {
			missing = v.used(file)
			return nil
		}); err != nil {
			return nil, err
		}

		notes, err := h.notes(ctx, func(n seam.Note) bool { return n.File == file })
		for name := range notes {
			missing -= checksumTerm(name)
		}

		if err != nil || missing == 0 {
			return notes, err
		}
		if pause > lastPause || !backoff.Sleep(ctx, pause) {
			return nil, errors.New("the ledgers do not yet show all bytes that its key has had. Try again")
		}
	}
}

// notes scans the ledger, and returns the wanted notes by the name of their bytes.
func (h *Host) notes(ctx context.Context, wanted func(seam.Note) bool) (map[string]seam.Note, error) {
	notes := map[string]seam.Note{}
	var unreadable error
	err := h.silo.Scan(ctx, seam.NotesKind, func(name string, value []byte) {
		n, err := seam.DecodeNote(value)
		unreadable = cmp.Or(unreadable, err)
		if n.File != "" && wanted(n) {
			notes[name] = n
		}
	})

	return notes, cmp.Or(err, unreadable)
}

// remove removes the bytes of some notes, and then the notes. Kept says that some are in use. No new download can begin on
// released bytes, so their note goes at once. An upload that no silo uses has failed or died. A request of it may still be
// running at the provider, so it is not settled.
func (h *Host) remove(ctx context.Context, notes map[string]seam.Note) (kept bool, failure error) {
	for names := range slices.Chunk(slices.Collect(maps.Keys(notes)), askedAtOnce) {
		used, err := h.silo.InUse(ctx, names)
		if err != nil {
			return kept, err
		}

		kept = kept || len(used) > 0
		var all errgroup.Group
		all.SetLimit(removedAtOnce)

		for _, name := range slices.DeleteFunc(names, func(name string) bool { return slices.Contains(used, name) }) {
			all.Go(func() error {
				ctx, cancel := context.WithTimeout(ctx, removeTime)
				defer cancel()

				if notes[name].Released {
					return h.removeBytes(ctx, name, true)
				}

				return h.removeUpload(ctx, name, false)
			})
		}

		failure = cmp.Or(failure, all.Wait())
	}

	return kept, failure
}

// removeUpload abandons an upload, and removes its bytes. It does nothing if the upload has committed. settled says that no
// request of the upload can still be running at the provider. Otherwise the note stays for lateTime, so that sweeps remove
// late bytes.
func (h *Host) removeUpload(ctx context.Context, name string, settled bool) error {
	var n seam.Note
	err := h.change(ctx, func(v *values) error {
		n = v.note(name)
		if n.File != "" && !n.Released && n.Abandoned.IsZero() {
			n.Abandoned = time.Now()
			v.setNote(name, n)
		}

		return nil
	})
	if err != nil || n.Abandoned.IsZero() {
		return err
	}

	return h.removeBytes(ctx, name, settled || time.Since(n.Abandoned).Abs() > lateTime)
}

// removeBytes deletes the bytes of a name at the provider, and then gives their room in the quota back to the owner. With
// andNote it also deletes their note.
func (h *Host) removeBytes(ctx context.Context, name string, andNote bool) error {
	if err := h.silo.Provider.Delete(ctx, name); err != nil {
		return fmt.Errorf("%w: %w", seam.ErrStorage, err)
	}

	return h.change(ctx, func(v *values) error {
		n := v.note(name)
		n.Account = ""
		n.Reserved = 0

		if andNote {
			n = seam.Note{}
		}

		v.setNote(name, n)
		return nil
	})
}
