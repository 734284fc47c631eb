package host

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the Host, the requests that transfer no bytes (Stat, Delete, Used), and the reference counts of the objects
// that uploads and downloads use on this silo. An object is the bytes of one upload, under a random name at the provider. Before a
// silo removes bytes, it asks all silos through InUse whether their object is in use (sweep.go). Only a failed upload removes its
// own bytes without asking. Any goroutine may call a Host.

const (
	// maxKey is the maximum length of a key's text form, in bytes.
	maxKey = 1 << 10
	// warningTime is how long a failed transfer is reported as a health warning.
	warningTime = 5 * time.Minute
)

// Host implements seam.Host.
type Host struct {
	silo seam.Silo
	// released queues the objects that the cleanup loop (Tidy) should remove. When it is full, further objects are left to the
	// periodic Sweep.
	released chan removal

	mu   sync.Mutex
	uses map[string]int // how many uploads and downloads use each object, by its name

	corrupt              sync.Map // the names of the objects that had a wrong hash or were truncated; see reader.recheck
	failing              wire.Failing
	damaged              atomic.Pointer[damage]
	uploaded, downloaded atomic.Int64 // bytes
}

// damage identifies the last file whose bytes were missing or corrupt.
type damage struct {
	id      wire.ID
	foundAt time.Time
}

// New returns a Host. It starts nothing.
func New(s seam.Silo) seam.Host {
	return &Host{silo: s, released: make(chan removal, 4096), uses: map[string]int{}}
}

// storeOf returns the store (the declared collection of files) that a file belongs to. It returns an error if the ID is invalid, or
// if ctx is inside a transaction.
func (h *Host) storeOf(ctx context.Context, id wire.ID) (*seam.Store, error) {
	store := seam.StoreOf(h.silo.Kinds[id.Kind()])
	switch {
	case store == nil:
		return nil, fmt.Errorf("%s: %w. Run go generate, and add the Grains() of its package to Config.Grains", id.Kind(), wire.ErrNoSuchKind)
	case wire.BlockOf(ctx) != nil: // ctx carries a transaction
		return nil, fmt.Errorf("a file cannot be used in a transaction. Use it before or after the transaction, or in a durable method: %w",
			wire.ErrUnsupported)
	case id.Key() == "" || len(id.Key()) > maxKey:
		return nil, &wire.Invalid{
			What:    "the key of a file",
			Value:   fmt.Sprintf("%d bytes long", len(id.Key())),
			Reason:  "it must have 1 to 1,024 bytes",
			Example: "portrait",
		}
	}

	if err := store.CheckKey(id.Key()); err != nil {
		return nil, &wire.Invalid{What: "the key of a file", Value: "wrong", Reason: err.Error(), Example: "a key of the store's type"}
	}

	return store, nil
}

// markInUse prevents the removal of the named object until done is called. done may be called more than once.
func (h *Host) markInUse(name string) (done func()) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.uses[name]++
	return sync.OnceFunc(func() {
		h.mu.Lock()
		defer h.mu.Unlock()

		h.uses[name]--
		if h.uses[name] == 0 {
			delete(h.uses, name)
		}
	})
}

// InUse implements seam.Host.
func (h *Host) InUse(names []string) (used []string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, name := range names {
		if h.uses[name] > 0 {
			used = append(used, name)
		}
	}

	return used
}

// withSiloLifetime returns a context that also ends with the silo's incarnation. A transfer must end then, because other silos
// no longer ask that incarnation which objects it uses.
func (h *Host) withSiloLifetime(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stopWatching := context.AfterFunc(h.silo.Life, func() { cancel(errStopped) })
	return ctx, func() {
		stopWatching()
		cancel(nil)
	}
}

var errStopped = fmt.Errorf("the silo is stopping, or is rejoining its cluster. Try again: %w", wire.ErrNotExecuted)

// providerError records a provider's error for the health warnings, and wraps it in seam.ErrStorage. If ctx has ended, it returns
// the cause of that instead.
func (h *Host) providerError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	h.failing.NoteFor(err, warningTime)
	return fmt.Errorf("%w: %w", seam.ErrStorage, err)
}

// Stat implements seam.Host.
func (h *Host) Stat(ctx context.Context, id wire.ID) (seam.Info, error) {
	r, err := h.find(ctx, id, func(seam.Record) {})
	return infoOf(r), err
}

// find returns the current record of a file, its metadata in the ledger. It calls onRead with the record that each attempt reads,
// before the ledger confirms that the record is current.
func (h *Host) find(ctx context.Context, id wire.ID, onRead func(seam.Record)) (r seam.Record, err error) {
	if _, err := h.storeOf(ctx, id); err != nil {
		return r, err
	}

	err = h.transact(ctx, func(v *values) error {
		r = v.record(id)
		if r.Name == "" {
			return fmt.Errorf("%s: %w", fileLabel(id), seam.ErrNotFound)
		}

		onRead(r)
		return nil
	})

	return r, err
}

// Delete implements seam.Host.
func (h *Host) Delete(ctx context.Context, id wire.ID, allows seam.Condition) error {
	return h.deleteIf(ctx, id, tagCondition(allows))
}

func (h *Host) deleteIf(ctx context.Context, id wire.ID, allows condition) error {
	if _, err := h.storeOf(ctx, id); err != nil {
		return err
	}

	old, err := h.delete(ctx, id, allows)
	if err == nil {
		h.queueRemoval(ctx, old)
	}

	return err
}

// delete returns the record that the file had, if any.
func (h *Host) delete(ctx context.Context, id wire.ID, allows condition) (old seam.Record, err error) {
	err = h.transact(ctx, func(v *values) (err error) {
		old, err = v.replaceable(id, allows)
		if err == nil && old.Name != "" {
			v.release(id, old)
			v.Set(id, nil)
		}

		return err
	})

	return old, err
}

// Used implements seam.Host.
func (h *Host) Used(ctx context.Context, kind, owner string) (used int64, err error) {
	err = h.transact(ctx, func(v *values) error {
		used = v.used(accountOf(kind, owner))
		return nil
	})
	return used, err
}

// Examine implements seam.Host.
func (h *Host) Examine(f *wire.Findings) {
	h.failing.Report(f, wire.Trouble{
		Area: wire.AreaProvider, Name: "files", What: "uploads or downloads have failed at the storage of files",
		Next: "Check whether its disk has free space, and whether this silo may read and write there",
	})

	if d := h.damaged.Load(); d != nil && time.Since(d.foundAt) < warningTime {
		f.Trouble(wire.Trouble{
			Area: wire.AreaProvider, Name: "files", What: "the bytes of a file are missing or damaged", Cause: fileLabel(d.id),
			Next: "Upload the file again, delete it, or copy its bytes from a backup",
		})
	}

	const name, help = "martinelli_file_bytes_total", "Bytes of files that this silo has received and sent."
	f.Figure(name, help, float64(h.uploaded.Load()), "direction", "up")
	f.Figure(name, help, float64(h.downloaded.Load()), "direction", "down")
}

func infoOf(r seam.Record) seam.Info {
	return seam.Info{Size: int64(r.Size), Type: r.Type, Owner: r.Owner, Time: r.Time, Tag: r.Name}
}

// fileLabel names a file in an error.
func fileLabel(id wire.ID) string {
	return fmt.Sprintf("file %.100q of %s", id.Key(), strings.TrimPrefix(id.Kind(), seam.Prefix))
}
