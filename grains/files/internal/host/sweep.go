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

	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// Silos are asked about askedAtOnce names at a time, and removedAtOnce of them are removed together.
	askedAtOnce, removedAtOnce = 256, 8
	// removeTime bounds the removal of one name.
	removeTime = 30 * time.Second
	// lateTime is how long the bytes of an abandoned upload are removed again and again. The provider may finish a request after
	// its sender has died or given up.
	lateTime = time.Hour
)

// tidyLater has the bytes of a released name removed soon. The name may be empty.
func (h *Host) tidyLater(name string) {
	if name == "" {
		return
	}
	select {
	case h.released <- name:
	default:
	}
}

// Tidy implements seam.Host.
func (h *Host) Tidy() {
	for {
		select {
		case name := <-h.released:
			notes := map[string]seam.Note{name: {Released: true}}
			for range len(h.released) {
				notes[<-h.released] = seam.Note{Released: true}
			}
			_, _ = h.remove(h.silo.Life, notes) // The sweep tries again, and reports.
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

// Erase implements seam.Host.
func (h *Host) Erase(ctx context.Context, id wire.ID) (existed bool, _ error) {
	name, err := h.delete(ctx, id, nil)
	if err != nil {
		return false, err
	}
	file := fileOf(id)
	notes, err := h.notes(ctx, func(n seam.Note) bool { return n.File == file })
	if existed = name != ""; existed { // With several ledgers the scan may lack it.
		notes[name] = seam.Note{Released: true}
	}
	if err != nil {
		return existed, err
	}
	kept, err := h.remove(ctx, notes)
	if err == nil && kept {
		err = errors.New("a backup, a download or an upload still uses its bytes. Wait for that, or end it with Revoke")
	}
	return existed, err
}

// notes returns those that are wanted, by name.
func (h *Host) notes(ctx context.Context, wanted func(seam.Note) bool) (map[string]seam.Note, error) {
	notes := map[string]seam.Note{}
	var unreadable error
	err := h.silo.Scan(ctx, seam.NotesKind, func(name string, value []byte) {
		n, err := seam.DecodeNote(value)
		if unreadable = cmp.Or(unreadable, err); n.File != "" && wanted(n) {
			notes[name] = n
		}
	})
	return notes, cmp.Or(err, unreadable)
}

// remove removes the bytes of some notes, and then the notes. Kept says that some are in use.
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

// removeUpload abandons an upload, and removes its bytes. It does nothing if the upload has committed. Settled says that the
// provider has no request of it any more.
func (h *Host) removeUpload(ctx context.Context, name string, settled bool) error {
	var n seam.Note
	err := h.change(ctx, func(v *values) error {
		if n = v.note(name); n.File != "" && !n.Released && n.Abandoned.IsZero() {
			v.charge(n.Account, -int64(n.Reserved))
			n = seam.Note{File: n.File, Abandoned: time.Now()}
			v.setNote(name, n)
		}
		return nil
	})
	if err != nil || n.Abandoned.IsZero() {
		return err
	}
	return h.removeBytes(ctx, name, settled || time.Since(n.Abandoned).Abs() > lateTime)
}

func (h *Host) removeBytes(ctx context.Context, name string, andNote bool) error {
	if err := h.silo.Provider.Delete(ctx, name); err != nil {
		return fmt.Errorf("%w: %w", seam.ErrStorage, err)
	}
	if !andNote {
		return nil
	}
	return h.change(ctx, func(v *values) error {
		v.setNote(name, seam.Note{})
		return nil
	})
}
