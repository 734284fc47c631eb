package host

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"mime"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An upload has three steps, of which the first two run on the caller's goroutine. reserve commits a cleanup marker (seam.Note)
// to the ledger for a new random object name, and reserves space in the owner's quota. write streams the bytes to the provider.
// commit replaces the marker with the file's record (its metadata), and marks the bytes of the old file for removal. If write or
// commit fails, finish removes the bytes, or leaves them to the periodic sweep (sweep.go), which finds them by their marker. An
// upload of unknown size extends its reservation as its bytes arrive.

const (
	// maxType is the maximum length of a media type, in bytes.
	maxType = 255
	// defaultMediaType is the media type of a file that declares none.
	defaultMediaType = "application/octet-stream"
	// initialReservation is how many bytes of a quota an upload of unknown size reserves at first. The upload doubles its
	// reservation whenever it needs more.
	initialReservation = 1 << 20
	// cleanupTimeout is how long a failed upload tries to remove its bytes. After that it leaves them to the sweep.
	cleanupTimeout = 10 * time.Second
	// graceTime is how long after its deadline an upload still waits for its commit, or for the removal of its bytes.
	graceTime = time.Second
)

// upload is one call of Put.
type upload struct {
	*Host
	seam.Upload
	id       wire.ID
	store    *seam.Store
	allows   condition
	name     string
	account  string // the key of the owner's quota account; empty unless the upload counts towards a quota
	isDryRun bool   // a dry run: reserve only reports whether the upload would fit
}

// Put implements seam.Host.
func (h *Host) Put(ctx context.Context, id wire.ID, content io.Reader, u seam.Upload) (seam.Info, error) {
	info, _, err := h.put(ctx, id, content, u, tagCondition(u.Allows))
	return info, err
}

func (h *Host) put(ctx context.Context, id wire.ID, content io.Reader, params seam.Upload, allows condition) (_ seam.Info, replaced bool, _ error) {
	u, err := h.newUpload(ctx, id, params, allows)
	if err != nil {
		return seam.Info{}, false, err
	}

	ctx, cancel := h.withSiloLifetime(ctx)
	defer cancel()

	release := h.markInUse(u.name)
	reserved, err := u.reserve(ctx, 0)
	if err != nil {
		release()
		return seam.Info{}, false, err
	}

	r, err := u.write(ctx, content, reserved)
	old, err := u.finish(ctx, r, err, release)
	if err != nil {
		return seam.Info{}, false, err
	}

	h.queueRemoval(ctx, old)
	return infoOf(r), old.Name != "", nil
}

// finish commits the upload, or removes its bytes if the commit or the write has failed. It returns the record that was replaced.
// The work continues even if ctx is cancelled, so that a cancellation does not leave the outcome in doubt. However, the caller
// waits at most graceTime beyond its deadline. The goroutine that does the work is bounded by the ledger's own timeout and by
// cleanupTimeout, and calls done when it ends.
func (u *upload) finish(ctx context.Context, r seam.Record, failure error, done func()) (seam.Record, error) {
	type result struct {
		old seam.Record
		err error
	}

	finished := make(chan result, 1) // Buffered, because the caller may have returned.
	go func() {
		res := result{err: failure}
		if failure == nil {
			res.old, res.err = u.commit(context.WithoutCancel(ctx), r)
		}

		if res.err != nil {
			cleanupCtx, cancel := context.WithTimeout(u.silo.Life, cleanupTimeout)
			defer cancel()
			// If the provider's Put was interrupted or has failed, its request may still store bytes later.
			providerDone := ctx.Err() == nil && !errors.Is(res.err, seam.ErrStorage)
			_ = u.removeUpload(cleanupCtx, u.name, providerDone) // the sweep retries, and reports any error
		}

		done()
		finished <- res
	}()

	var timeout <-chan time.Time
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.After(time.Until(deadline.Add(graceTime)))
	}

	select {
	case res := <-finished:
		return res.old, res.err
	case <-timeout:
		return seam.Record{}, cmp.Or(failure, fmt.Errorf("%s: the upload was not committed in time, but may still be: %w: %w",
			fileLabel(u.id), context.DeadlineExceeded, wire.ErrUnknown))
	}
}

func (h *Host) newUpload(ctx context.Context, id wire.ID, params seam.Upload, allows condition) (_ *upload, err error) {
	var random [16]byte
	_, _ = rand.Read(random[:]) // It cannot fail.
	u := &upload{Host: h, Upload: params, id: id, allows: allows, name: seam.NewName(random)}
	u.store, err = h.storeOf(ctx, id)
	if err != nil {
		return nil, err
	}
	if u.Size > u.store.Size {
		return nil, u.tooLarge()
	}

	if u.Counted {
		u.account = accountOf(id.Kind(), u.Owner)
	}

	u.Type, err = normalizeType(cmp.Or(u.Type, defaultMediaType))
	return u, err
}

// parameterPattern matches a parameter of a media type. It captures the name, and the value with its equals sign.
var parameterPattern = regexp.MustCompile(`;\s*([\w-]+)\s*(=\s*"(?:[^"\\]|\\.)*"|=[^";]*)?`)

// repairParameter fixes malformed parameters that browsers accept or produce. It quotes a value that lacks the required quotes,
// as in video/webm;codecs=vp8,opus. It drops a name without a value, as in the image/png;base64 of a data URL.
func repairParameter(match string) string {
	parts := parameterPattern.FindStringSubmatch(match)
	name, value := parts[1], strings.TrimPrefix(parts[2], "=")
	switch {
	case value == "":
		return ""
	case strings.HasSuffix(value, `"`):
		return match
	}

	return ";" + name + `="` + value + `"`
}

// normalizeType returns the canonical form of a media type, which is safe to use in a header.
func normalizeType(mediaType string) (string, error) {
	base, parameters, err := mime.ParseMediaType(mediaType)
	if errors.Is(err, mime.ErrInvalidMediaParameter) {
		base, parameters, err = mime.ParseMediaType(parameterPattern.ReplaceAllStringFunc(mediaType, repairParameter))
	}

	if normal := mime.FormatMediaType(base, parameters); err == nil && strings.Contains(base, "/") && normal != "" && len(normal) <= maxType {
		return normal, nil
	}

	return "", &wire.Invalid{
		What:    "the type of a file",
		Value:   fmt.Sprintf("%.60q", mediaType),
		Reason:  "it is not a media type of up to 255 bytes",
		Example: "image/png",
	}
}

func (u *upload) tooLarge() error {
	return fmt.Errorf("%s: %w. Send at most %d bytes", fileLabel(u.id), seam.ErrTooLarge, u.store.Size)
}

func (u *upload) overQuota() error {
	return fmt.Errorf("%s: %w of %d bytes. Delete some first. Running uploads count too, "+
		"and so does a deleted file while a download or a backup reads it", fileLabel(u.id), seam.ErrQuota, u.store.Quota)
}

func (u *upload) abandonedError() error {
	return fmt.Errorf("%s: another silo has marked the upload as abandoned. Try again: %w", fileLabel(u.id), wire.ErrNotExecuted)
}

// reserve commits the marker of the upload, and returns how many bytes the file may have. received is zero in the first call. A
// later call extends the reservation to at least received bytes.
//
// The file that is being replaced does not count against the upload. The quota is still respected whichever uploads commit,
// because the last of them to reserve has counted all the others in full.
func (u *upload) reserve(ctx context.Context, received int64) (reserved int64, err error) {
	err = u.transact(ctx, func(v *values) error {
		n := v.marker(u.name)
		if received > 0 && !isRunning(n) {
			return u.abandonedError()
		}

		old, err := v.replaceable(u.id, u.allows)
		if err != nil {
			return err
		}

		reserved = u.Size
		if reserved < 0 {
			reserved = u.store.Size
		}

		if u.Counted && u.store.Quota >= 0 {
			available := u.store.Quota - v.used(u.account) + int64(n.Reserved)
			if old.Counted && old.Owner == u.Owner {
				available += chargeOf(int64(old.Size))
			}

			if chargeOf(max(u.Size, received)) > available {
				return u.overQuota()
			}

			if u.Size < 0 {
				reserved = min(reserved, available, max(initialReservation, 2*received))
			}
		}

		if !u.isDryRun {
			v.setMarker(u.name, seam.Note{File: fileOf(u.id), Account: u.account, Reserved: uint64(chargeOf(reserved))})
		}

		return nil
	})
	if errors.Is(err, wire.ErrUnknown) { // at most a marker was stored, so WithoutFate strips the text about an unknown outcome
		err = fmt.Errorf("%s: the upload could not reserve space: %s: %w", fileLabel(u.id), wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}

	return reserved, err
}

// isRunning reports whether the upload of a marker may still commit.
func isRunning(n seam.Note) bool { return n.File != "" && n.Abandoned.IsZero() }

// write stores the bytes, and returns their record.
func (u *upload) write(ctx context.Context, content io.Reader, reserved int64) (seam.Record, error) {
	m := &uploadReader{upload: u, ctx: ctx, content: content, reserved: reserved, hash: xxh3.New()}
	failure := u.silo.Provider.Put(ctx, u.name, m, u.Size)
	if failure == nil { // With a known size the provider need not read to the end.
		if unread, _ := io.Copy(io.Discard, m); unread > 0 {
			failure = errors.New("the provider has not read the whole file")
		}
	}

	if err := m.close(); err != nil {
		return seam.Record{}, err
	}
	if failure != nil {
		return seam.Record{}, u.providerError(ctx, failure)
	}

	return seam.Record{
		Name: u.name, Size: uint64(m.size), Sum: sumOf(m.hash), Type: u.Type, Owner: u.Owner, Time: time.Now().UTC(), Counted: u.Counted,
	}, nil
}

func sumOf(h *xxh3.Hasher) string { return fmt.Sprintf("%x", h.Sum128().Bytes()) }

// commit replaces the marker with the record. It returns the record that the key had before, if any.
func (u *upload) commit(ctx context.Context, r seam.Record) (replaced seam.Record, err error) {
	err = u.transact(ctx, func(v *values) error {
		if !isRunning(v.marker(u.name)) {
			return u.abandonedError()
		}

		old, err := v.replaceable(u.id, u.allows)
		if err != nil {
			return err
		}

		v.setMarker(u.name, seam.Note{})
		v.charge(u.account, chargeOf(int64(r.Size)))
		replaced = old

		if old.Name != "" {
			v.release(u.id, old)
		}

		v.Set(u.id, r.Append(nil))
		return nil
	})

	return replaced, err
}

// uploadReader is the content of an upload as the provider reads it. It counts and hashes the bytes, and fails if it cannot
// reserve enough space for them.
type uploadReader struct {
	*upload
	ctx      context.Context
	content  io.Reader
	reserved int64

	lock sync.Mutex // The HTTP client of a provider may still be reading after Put has returned.
	hash *xxh3.Hasher
	size int64
	err  error
}

func (m *uploadReader) Read(p []byte) (int, error) {
	m.lock.Lock()
	defer m.lock.Unlock()

	m.err = cmp.Or(m.err, context.Cause(m.ctx))
	if m.err != nil {
		return 0, m.err
	}

	n, err := m.content.Read(p)
	m.size += int64(n)
	m.uploaded.Add(int64(n))

	switch {
	case m.Size >= 0 && (m.size > m.Size || err == io.EOF && m.size < m.Size):
		m.err = &wire.Invalid{
			What:    "the size of a file",
			Value:   fmt.Sprint(m.Size),
			Reason:  "its content has a different size",
			Example: "the exact size or none",
		}
	case m.size > m.store.Size:
		m.err = m.tooLarge()
	case err != nil && err != io.EOF: // A provider may mistake an unwrapped io.ErrUnexpectedEOF for the end.
		m.err = fmt.Errorf("reading %s: %w", fileLabel(m.id), err)
	case m.size > m.reserved:
		m.reserved, m.err = m.reserve(m.ctx, m.size)
	}

	if m.err != nil {
		return 0, m.err
	}

	_, _ = m.hash.Write(p[:n]) // It cannot fail.
	m.err = err
	return n, err
}

// close makes further reads fail. It returns the error from reading the content, if there was one.
func (m *uploadReader) close() error {
	m.lock.Lock()
	defer m.lock.Unlock()

	err := m.err
	m.err = io.ErrClosedPipe
	if err == io.EOF {
		return nil
	}

	return err
}
