package host

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// world is a ledger and a provider, for one goroutine. Its silos never hear that a name is in use, as if they were cut off.
// The tests in integration/suites/filestorage have real silos.
type world struct {
	store  *seam.Store
	values ledger
	bytes  map[string][]byte
	// stored is called after each Put, and committed after each change, whose error it gives.
	stored    func()
	committed func() error
	// unfinished is the time until which scans return nothing, as if the transactions were only prepared.
	unfinished time.Time
	deleting   sync.Mutex // the host deletes several objects at once, each with a change
}

type ledger map[wire.ID][]byte

func (l ledger) Get(id wire.ID) ([]byte, error) { return l[id], nil }

func (l ledger) Set(id wire.ID, value []byte) {
	l[id] = value
	if len(value) == 0 {
		delete(l, id)
	}
}

func (w *world) Put(ctx context.Context, name string, content io.Reader, _ int64) (err error) {
	w.bytes[name], err = io.ReadAll(content)
	w.stored()
	return cmp.Or(err, ctx.Err())
}

func (w *world) Get(_ context.Context, name string, offset int64) (io.ReadCloser, error) {
	if w.bytes[name] == nil {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(w.bytes[name][offset:])), nil
}

func (w *world) Delete(_ context.Context, name string) error {
	w.deleting.Lock()
	defer w.deleting.Unlock()
	delete(w.bytes, name)
	return nil
}

func (*world) KeepsDeleted(context.Context) (bool, error) { return false, nil }

var photo = wire.NewID("files:photos", "k")

func newWorld(t *testing.T) (*world, seam.Host) {
	w := &world{values: ledger{}, bytes: map[string][]byte{}, stored: func() {}, committed: func() error { return nil }}
	w.store = &seam.Store{Size: 100, Quota: 1 << 20, CheckKey: func(string) error { return nil }}
	return w, New(seam.Silo{
		Life: t.Context(), Provider: w, Kinds: map[string]wire.Kind{photo.Kind(): wire.NewFilesKind(photo.Kind(), w.store)},
		Change: func(_ context.Context, f func(seam.Values) error) error {
			w.deleting.Lock()
			defer w.deleting.Unlock()

			draft := maps.Clone(w.values)
			if err := f(draft); err != nil {
				return err
			}

			w.values = draft
			return w.committed()
		},
		Scan: func(_ context.Context, kind string, each func(string, []byte)) error {
			for id, value := range w.values {
				if id.Kind() == kind && !time.Now().Before(w.unfinished) {
					each(id.Key(), value)
				}
			}

			return nil
		},
		InUse: func(context.Context, []string) ([]string, error) { return nil, nil },
	})
}

func put(t *testing.T, h seam.Host) error {
	_, err := h.Put(t.Context(), photo, strings.NewReader("bytes"), seam.Upload{Size: -1, Owner: "ada", Counted: true})
	return err
}

func TestNoRecordNamesBytesThatASweepHasTaken(t *testing.T) {
	for _, pause := range []time.Duration{0, 2 * lateWriteWindow} { // the marker is abandoned, or gone
		synctest.Test(t, func(t *testing.T) {
			w, h := newWorld(t)
			w.stored = func() {
				require.NoError(t, h.Sweep(t.Context()))
				time.Sleep(pause)
				require.NoError(t, h.Sweep(t.Context()))
			}

			require.ErrorIs(t, put(t, h), wire.ErrNotExecuted)
			require.Empty(t, w.values)
			require.Empty(t, w.bytes)
		})
	}
}

func TestAnUploadInDoubtKeepsItsBytesIfItHasCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, h := newWorld(t)
		w.stored = func() {
			w.committed = func() error {
				w.committed = func() error { return nil }
				return &wire.InDoubt{}
			}
		}

		require.ErrorIs(t, put(t, h), wire.ErrUnknown)
		require.NoError(t, h.Sweep(t.Context()))
		r, _, err := h.Open(t.Context(), photo)
		require.NoError(t, err)
		content, err := io.ReadAll(r)
		require.NoError(t, err)
		require.Equal(t, "bytes", string(content))

		require.NoError(t, h.Delete(t.Context(), photo, nil))
		require.NoError(t, h.Sweep(t.Context()))
		require.Empty(t, w.values, "no record, note or account stays")
		require.Empty(t, w.bytes)
	})
}

func TestAReservationInDoubtIsGivenBack(t *testing.T) {
	w, h := newWorld(t)
	w.committed = func() error { return &wire.InDoubt{} }
	err := put(t, h)
	require.ErrorIs(t, err, wire.ErrNotExecuted)
	require.NotErrorIs(t, err, wire.ErrUnknown)

	w.committed = func() error { return nil }
	require.NoError(t, h.Sweep(t.Context()))
	used, err := h.Used(t.Context(), photo.Kind(), "ada")
	require.NoError(t, err)
	require.Zero(t, used)
}

func TestBytesThatComeAfterACancellationGo(t *testing.T) {
	w, h := newWorld(t)
	ctx, cancel := context.WithCancel(t.Context())
	var late map[string][]byte
	w.stored = func() {
		late = maps.Clone(w.bytes)
		cancel()
	}

	_, err := h.Put(ctx, photo, strings.NewReader("bytes"), seam.Upload{Size: 5})
	require.ErrorIs(t, err, context.Canceled)
	w.bytes = late
	require.NoError(t, h.Sweep(t.Context()))
	require.Empty(t, w.bytes)
}

func TestAnErasureWaitsForNotesThatNoScanShowsYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, h := newWorld(t)
		require.NoError(t, put(t, h))
		require.NoError(t, put(t, h))
		w.unfinished = time.Now().Add(time.Hour)

		for range 2 { // The second finds no record.
			_, err := h.Erase(t.Context(), photo)
			require.ErrorContains(t, err, "do not yet show")
		}

		w.unfinished = time.Now().Add(time.Second)
		_, err := h.Erase(t.Context(), photo)
		require.NoError(t, err)
		require.Empty(t, w.bytes)
		require.Empty(t, w.values)
	})
}

// An empty file passes every check of its content, so only the reservation can refuse it.
func TestEmptyFilesFillTheQuota(t *testing.T) {
	_, h := newWorld(t)
	putEmpty := func(key int64) error {
		_, err := h.Put(t.Context(), wire.NewID(photo.Kind(), fmt.Sprint(key)), strings.NewReader(""), seam.Upload{Owner: "ada", Counted: true})
		return err
	}

	for key := range 1 << 20 / chargeOf(0) {
		require.NoError(t, putEmpty(key))
	}

	require.ErrorIs(t, putEmpty(-1), seam.ErrQuota)
}

// readerFunc calls a function between two parts of some content.
type readerFunc func()

func (f readerFunc) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestAnUploadOfUnknownSizeReservesAsItsBytesArrive(t *testing.T) {
	w, h := newWorld(t)
	w.store.Size = 100 << 20
	w.store.Quota = 5 << 20

	used := func() int64 {
		n, err := h.Used(t.Context(), photo.Kind(), "ada")
		require.NoError(t, err)
		return n
	}

	upload := func(key string, parts ...io.Reader) error {
		_, err := h.Put(t.Context(), wire.NewID(photo.Kind(), key), io.MultiReader(parts...), seam.Upload{Size: -1, Owner: "ada", Counted: true})
		return err
	}

	zeros := func(n int) io.Reader { return bytes.NewReader(make([]byte, n)) }
	require.NoError(t, upload("a", zeros(1<<20), readerFunc(func() {
		require.EqualValues(t, 1<<20, used())
		require.NoError(t, upload("b", zeros(1<<20)))
	}), zeros(1), readerFunc(func() { require.EqualValues(t, 3<<20+2, used()) }), zeros(2<<20-1)))

	require.EqualValues(t, 4<<20, used())

	require.ErrorIs(t, upload("c", zeros(1<<20+1)), seam.ErrQuota)
	require.ErrorIs(t, upload("a", zeros(4<<20+1)), seam.ErrQuota)
	swept := readerFunc(func() { require.NoError(t, h.Sweep(t.Context())) })
	require.ErrorIs(t, upload("a", swept, zeros(2<<20)), wire.ErrNotExecuted, "a new reservation does not revive an abandoned upload")
	require.NoError(t, h.Sweep(t.Context()))
}

func TestAnUploadKeepsItsDeadlineWhileTheLedgerIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, h := newWorld(t)
		w.stored = func() {
			w.committed = func() error {
				time.Sleep(time.Minute)
				return nil
			}
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		began := time.Now()
		_, err := h.Put(ctx, photo, strings.NewReader("bytes"), seam.Upload{Size: -1})
		require.ErrorIs(t, err, wire.ErrUnknown)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, time.Second+graceTime, time.Since(began))

		time.Sleep(time.Minute)
		synctest.Wait()
		require.Contains(t, w.values, photo, "the commit goes on")
		require.Empty(t, h.InUse(slices.Collect(maps.Keys(w.bytes))))
	})
}
