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

// An upload has three steps, of which the first two run on its caller's goroutine. reserve commits a note for a new random
// name, and takes room in the owner's quota. write streams the bytes to the provider. commit replaces the note by the file's
// record, and releases the bytes of the old file. If write or commit fails, finish removes the bytes, or leaves them to the
// sweep, which finds them by their note. An upload of unknown size reserves more room as its bytes arrive.

const (
	// maxType bounds a media type, in bytes.
	maxType = 255
	// plainBytes is the media type of a file that names none.
	plainBytes = "application/octet-stream"
	// firstRoom is how much of a quota an upload of unknown size reserves at first. It then doubles that whenever it needs more.
	firstRoom = 1 << 20
	// undoTime is how long an upload that has failed tries to remove its bytes. Then it leaves them to the sweep.
	undoTime = 10 * time.Second
	// graceTime is how long after its deadline an upload still waits for its commit, or for the removal of its bytes.
	graceTime = time.Second
)

// upload is one call of Put.
type upload struct {
	*Host
	seam.Upload
	id      wire.ID
	store   *seam.Store
	allows  condition
	name    string
	account string // empty unless it is Counted
	isCheck bool   // reserve only says whether there is room
}

// Put implements seam.Host.
func (h *Host) Put(ctx context.Context, id wire.ID, content io.Reader, u seam.Upload) (seam.Info, error) {
	info, _, err := h.put(ctx, id, content, u, onTag(u.Allows))
	return info, err
}

func (h *Host) put(ctx context.Context, id wire.ID, content io.Reader, described seam.Upload, allows condition) (_ seam.Info, replaced bool, _ error) {
	u, err := h.newUpload(ctx, id, described, allows)
	if err != nil {
		return seam.Info{}, false, err
	}

	ctx, cancel := h.whileSiloLives(ctx)
	defer cancel()

	release := h.use(u.name)
	room, err := u.reserve(ctx, 0)
	if err != nil {
		release()
		return seam.Info{}, false, err
	}

	r, err := u.write(ctx, content, room)
	old, err := u.finish(ctx, r, err, release)
	if err != nil {
		return seam.Info{}, false, err
	}

	h.tidy(ctx, old)
	return infoOf(r), old.Name != "", nil
}

// finish commits the upload, or removes its bytes if that or the write has failed. It returns the record that was replaced.
// The work goes on when the caller leaves, so that a cancellation causes no doubt. But the caller waits for it at most
// graceTime beyond its deadline. Its goroutine ends with the ledger's own timeout and undoTime, and then calls done.
func (u *upload) finish(ctx context.Context, r seam.Record, failure error, done func()) (seam.Record, error) {
	type result struct {
		old seam.Record
		err error
	}

	finished := make(chan result, 1) // The caller may have left.
	go func() {
		res := result{err: failure}
		if failure == nil {
			res.old, res.err = u.commit(context.WithoutCancel(ctx), r)
		}

		if res.err != nil {
			undoing, cancel := context.WithTimeout(u.silo.Life, undoTime)
			defer cancel()
			// If the provider's Put was cut off or has failed, its request may still store bytes later.
			settled := ctx.Err() == nil && !errors.Is(res.err, seam.ErrStorage)
			_ = u.removeUpload(undoing, u.name, settled) // the sweep tries again, and reports
		}

		done()
		finished <- res
	}()

	var late <-chan time.Time
	if deadline, ok := ctx.Deadline(); ok {
		late = time.After(time.Until(deadline.Add(graceTime)))
	}

	select {
	case res := <-finished:
		return res.old, res.err
	case <-late:
		return seam.Record{}, cmp.Or(failure, fmt.Errorf("%s: the upload was not committed in time, but may still be: %w: %w",
			fileLabel(u.id), context.DeadlineExceeded, wire.ErrUnknown))
	}
}

func (h *Host) newUpload(ctx context.Context, id wire.ID, described seam.Upload, allows condition) (_ *upload, err error) {
	var random [16]byte
	_, _ = rand.Read(random[:]) // It cannot fail.
	u := &upload{Host: h, Upload: described, id: id, allows: allows, name: seam.NewName(random)}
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

	u.Type, err = normalType(cmp.Or(u.Type, plainBytes))
	return u, err
}

// parameter matches a parameter of a media type. It captures the name, and the value with its equals sign.
var parameter = regexp.MustCompile(`;\s*([\w-]+)\s*(=\s*"(?:[^"\\]|\\.)*"|=[^";]*)?`)

// repairParameter handles what browsers accept or write: a value without the quotes that it needs, as in
// video/webm;codecs=vp8,opus, and a name without a value, as in the image/png;base64 of a data URL. It drops the latter.
func repairParameter(found string) string {
	parts := parameter.FindStringSubmatch(found)
	name, value := parts[1], strings.TrimPrefix(parts[2], "=")
	switch {
	case value == "":
		return ""
	case strings.HasSuffix(value, `"`):
		return found
	}

	return ";" + name + `="` + value + `"`
}

// normalType returns a media type in one spelling, which is safe in a header.
func normalType(given string) (string, error) {
	base, parameters, err := mime.ParseMediaType(given)
	if errors.Is(err, mime.ErrInvalidMediaParameter) {
		base, parameters, err = mime.ParseMediaType(parameter.ReplaceAllStringFunc(given, repairParameter))
	}

	if normal := mime.FormatMediaType(base, parameters); err == nil && strings.Contains(base, "/") && normal != "" && len(normal) <= maxType {
		return normal, nil
	}

	return "", &wire.Invalid{
		What:    "the type of a file",
		Value:   fmt.Sprintf("%.60q", given),
		Reason:  "it is no media type of up to 255 bytes",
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

func (u *upload) takenForDead() error {
	return fmt.Errorf("%s: another silo has taken the upload for dead. Try again: %w", fileLabel(u.id), wire.ErrNotExecuted)
}

// reserve commits the note of the upload, and returns how many bytes the file may have. Received is zero at first. A later
// call extends the reservation to at least so many bytes.
//
// The file that is replaced does not count against the upload. The quota still holds whichever uploads commit: the last of them
// to reserve has counted all others in full.
func (u *upload) reserve(ctx context.Context, received int64) (room int64, err error) {
	err = u.change(ctx, func(v *values) error {
		n := v.note(u.name)
		if received > 0 && !isRunning(n) {
			return u.takenForDead()
		}

		old, err := v.replaceable(u.id, u.allows)
		if err != nil {
			return err
		}

		room = u.Size
		if room < 0 {
			room = u.store.Size
		}

		if u.Counted && u.store.Quota >= 0 {
			left := u.store.Quota - v.used(u.account) + int64(n.Reserved)
			if old.Counted && old.Owner == u.Owner {
				left += chargeOf(int64(old.Size))
			}

			if chargeOf(max(u.Size, received)) > left {
				return u.overQuota()
			}

			if u.Size < 0 {
				room = min(room, left, max(firstRoom, 2*received))
			}
		}

		if !u.isCheck {
			v.setNote(u.name, seam.Note{File: fileOf(u.id), Account: u.account, Reserved: uint64(chargeOf(room))})
		}

		return nil
	})
	if errors.Is(err, wire.ErrUnknown) { // at most a note was stored
		err = fmt.Errorf("%s: the upload could not reserve its room: %s: %w", fileLabel(u.id), wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}

	return room, err
}

// isRunning says whether the upload of a note may still commit.
func isRunning(n seam.Note) bool { return n.File != "" && n.Abandoned.IsZero() }

// write stores the bytes, and returns their record.
func (u *upload) write(ctx context.Context, content io.Reader, room int64) (seam.Record, error) {
	m := &uploadReader{upload: u, ctx: ctx, content: content, room: room, hash: xxh3.New()}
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
		return seam.Record{}, u.failed(ctx, failure)
	}

	return seam.Record{
		Name: u.name, Size: uint64(m.size), Sum: sumOf(m.hash), Type: u.Type, Owner: u.Owner, Time: time.Now().UTC(), Counted: u.Counted,
	}, nil
}

func sumOf(h *xxh3.Hasher) string { return fmt.Sprintf("%x", h.Sum128().Bytes()) }

// commit replaces the note by the record. It returns the record that the key had before, if any.
func (u *upload) commit(ctx context.Context, r seam.Record) (replaced seam.Record, err error) {
	err = u.change(ctx, func(v *values) error {
		if !isRunning(v.note(u.name)) {
			return u.takenForDead()
		}

		old, err := v.replaceable(u.id, u.allows)
		if err != nil {
			return err
		}

		v.setNote(u.name, seam.Note{})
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

// uploadReader is the content of an upload as the provider reads it. It counts and hashes the bytes, and fails if there are
// more than it can reserve room for.
type uploadReader struct {
	*upload
	ctx     context.Context
	content io.Reader
	room    int64

	lock sync.Mutex // The HTTP client of a provider may still read when Put has returned.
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
		m.err = &wire.Invalid{What: "the size of a file", Value: fmt.Sprint(m.Size), Reason: "its content has another", Example: "the exact size or none"}
	case m.size > m.store.Size:
		m.err = m.tooLarge()
	case err != nil && err != io.EOF: // A provider may take a bare io.ErrUnexpectedEOF for the end.
		m.err = fmt.Errorf("reading %s: %w", fileLabel(m.id), err)
	case m.size > m.room:
		m.room, m.err = m.reserve(m.ctx, m.size)
	}

	if m.err != nil {
		return 0, m.err
	}

	_, _ = m.hash.Write(p[:n]) // It cannot fail.
	m.err = err
	return n, err
}

// close refuses further reads. It returns why the content has failed, if it has.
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
