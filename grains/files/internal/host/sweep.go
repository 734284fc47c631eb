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

// This file removes bytes that no longer belong to any file. There are three callers of remove. Tidy runs on one goroutine of
// each silo, for the bytes that this silo has just released by replacing or deleting a file. Sweep runs periodically on one silo,
// over all cleanup markers (seam.Note), the ledger's entries for bytes that no file refers to. Erase runs for one key. remove skips
// the objects (the bytes of one upload, under a random name) that any silo uses. It deletes each remaining object at the provider,
// and only then its marker.

const (
	// Silos are asked about inUseBatchSize objects at a time, and up to removeConcurrency objects are removed in parallel.
	inUseBatchSize, removeConcurrency = 256, 8
	// removeTimeout is the timeout for the removal of one object.
	removeTimeout = 30 * time.Second
	// refundTime is how long a deletion or a replacement waits for the old bytes to be removed, which frees their part of the
	// owner's quota.
	refundTime = 2 * time.Second
	// lateWriteWindow is how long sweeps keep removing the bytes of an abandoned upload. The provider may finish a request after
	// its sender has crashed or given up.
	lateWriteWindow = time.Hour
	// The delay between the scans of an erasure doubles within these bounds.
	minScanDelay, maxScanDelay = 10 * time.Millisecond, 2 * time.Second
)

// removal asks Tidy to remove an object whose record was replaced or deleted.
type removal struct {
	name        string
	onAttempted func()
}

// queueRemoval queues the bytes of a released record for Tidy. r may be zero. If the bytes count towards a quota, queueRemoval
// waits up to refundTime for their removal, because the owner's next upload may need that part of the quota.
func (h *Host) queueRemoval(ctx context.Context, r seam.Record) {
	if r.Name == "" {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, refundTime)
	defer cancel()

	select {
	case h.released <- removal{r.Name, cancel}:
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
			removals := []removal{first}
			markers := map[string]seam.Note{}

			for range len(h.released) {
				removals = append(removals, <-h.released)
			}

			for _, r := range removals {
				markers[r.name] = seam.Note{Released: true}
			}

			_, _ = h.remove(h.silo.Life, markers) // The sweep retries, and reports any error.
			for _, r := range removals {
				r.onAttempted()
			}
		case <-h.silo.Life.Done():
			return
		}
	}
}

// Sweep implements seam.Host.
func (h *Host) Sweep(ctx context.Context) error {
	markers, err := h.scanMarkers(ctx, func(seam.Note) bool { return true })
	if err == nil {
		_, err = h.remove(ctx, markers)
	}
	return err
}

// Erase deletes a file, and removes the bytes of all versions of the file. It fails if some of them are still in use. It
// implements seam.Host.
func (h *Host) Erase(ctx context.Context, id wire.ID) (existed bool, _ error) {
	old, err := h.delete(ctx, id, nil)
	if err != nil {
		return false, err
	}

	existed = old.Name != ""
	markers, err := h.markersOf(ctx, fileOf(id))
	if err != nil {
		return existed, err
	}

	anyInUse, err := h.remove(ctx, markers)
	if err == nil && anyInUse {
		err = errors.New("a backup, a download or an upload still uses its bytes. Wait for that, or end it with Revoke")
	}

	return existed, err
}

// markersOf returns all markers of a file. With several ledgers, a transaction may have committed in one ledger and not yet be
// applied in another, so a scan may miss its markers. The file's checksum is the sum of checksumTerm over its markers, and is
// read in a transaction. markersOf repeats the scan until the markers that it finds have that sum.
func (h *Host) markersOf(ctx context.Context, file string) (map[string]seam.Note, error) {
	for delay := minScanDelay; ; delay *= 2 {
		var missing int64
		if err := h.transact(ctx, func(v *values) error {
			missing = v.used(file)
			return nil
		}); err != nil {
			return nil, err
		}

		markers, err := h.scanMarkers(ctx, func(n seam.Note) bool { return n.File == file })
		for name := range markers {
			missing -= checksumTerm(name)
		}

		if err != nil || missing == 0 {
			return markers, err
		}
		if delay > maxScanDelay || !backoff.Sleep(ctx, delay) {
			return nil, errors.New("the ledgers do not yet show all bytes that its key has had. Try again")
		}
	}
}

// scanMarkers scans the ledger, and returns the wanted markers by the name of their bytes.
func (h *Host) scanMarkers(ctx context.Context, match func(seam.Note) bool) (map[string]seam.Note, error) {
	markers := map[string]seam.Note{}
	var decodeErr error
	err := h.silo.Scan(ctx, seam.NotesKind, func(name string, value []byte) {
		n, err := seam.DecodeNote(value)
		decodeErr = cmp.Or(decodeErr, err)
		if n.File != "" && match(n) {
			markers[name] = n
		}
	})

	return markers, cmp.Or(err, decodeErr)
}

// remove removes the bytes of the given markers, and then the markers. anyInUse is true if it has skipped objects that are in use. No
// new download can start on released bytes, so their marker is deleted immediately. An upload that no silo uses has failed or
// crashed. One of its requests may still be running at the provider, so removeUpload is called with providerDone false.
func (h *Host) remove(ctx context.Context, markers map[string]seam.Note) (anyInUse bool, failure error) {
	for names := range slices.Chunk(slices.Collect(maps.Keys(markers)), inUseBatchSize) {
		used, err := h.silo.InUse(ctx, names)
		if err != nil {
			return anyInUse, err
		}

		anyInUse = anyInUse || len(used) > 0
		var group errgroup.Group
		group.SetLimit(removeConcurrency)

		for _, name := range slices.DeleteFunc(names, func(name string) bool { return slices.Contains(used, name) }) {
			group.Go(func() error {
				ctx, cancel := context.WithTimeout(ctx, removeTimeout)
				defer cancel()

				if markers[name].Released {
					return h.removeBytes(ctx, name, true)
				}

				return h.removeUpload(ctx, name, false)
			})
		}

		failure = cmp.Or(failure, group.Wait())
	}

	return anyInUse, failure
}

// removeUpload abandons an upload, and removes its bytes. It does nothing if the upload has committed. providerDone is true if no
// request of the upload can still be running at the provider. Otherwise the marker stays for lateWriteWindow, so that sweeps remove
// bytes that are written late.
func (h *Host) removeUpload(ctx context.Context, name string, providerDone bool) error {
	var n seam.Note
	err := h.transact(ctx, func(v *values) error {
		n = v.marker(name)
		if n.File != "" && !n.Released && n.Abandoned.IsZero() {
			n.Abandoned = time.Now()
			v.setMarker(name, n)
		}

		return nil
	})
	if err != nil || n.Abandoned.IsZero() {
		return err
	}

	return h.removeBytes(ctx, name, providerDone || time.Since(n.Abandoned).Abs() > lateWriteWindow)
}

// removeBytes deletes an object at the provider, and then refunds its size to the owner's quota. If deleteMarker is set, it
// also deletes its marker.
func (h *Host) removeBytes(ctx context.Context, name string, deleteMarker bool) error {
	if err := h.silo.Provider.Delete(ctx, name); err != nil {
		return fmt.Errorf("%w: %w", seam.ErrStorage, err)
	}

	return h.transact(ctx, func(v *values) error {
		n := v.marker(name)
		n.Account = ""
		n.Reserved = 0

		if deleteMarker {
			n = seam.Note{}
		}

		v.setMarker(name, n)
		return nil
	})
}
