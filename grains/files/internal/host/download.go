package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Open marks the provider's object that holds a file's bytes as in use before the ledger confirms the file's record (its metadata),
// so that no silo removes the bytes while the reader is open. The reader streams the bytes from the provider. If it has read from
// offset 0 without seeking, it verifies the record's hash before it returns the last bytes.

// reader reads the bytes of one record. It contacts the provider only on the first Read.
type reader struct {
	*Host
	ctx    context.Context
	cancel context.CancelFunc
	done   func() // marks the object as no longer in use
	id     wire.ID
	record seam.Record

	offset int64
	body   io.ReadCloser // the provider's response, positioned at offset; may be nil
	hash   *xxh3.Hasher  // the hash of all bytes before offset; nil after a seek
	err    error         // returned by all further reads
}

// Open implements seam.Host.
func (h *Host) Open(ctx context.Context, id wire.ID) (io.ReadSeekCloser, seam.Info, error) {
	r, info, err := h.open(ctx, id)
	if err != nil {
		return nil, info, err
	}
	return r, info, nil
}

func (h *Host) open(ctx context.Context, id wire.ID) (*reader, seam.Info, error) {
	done := func() {}

	// The transaction may run several times, and only the object from its last attempt stays in use.
	record, err := h.find(ctx, id, func(r seam.Record) {
		done()
		done = h.markInUse(r.Name)
	})
	if err != nil {
		done()
		return nil, seam.Info{}, err
	}

	r := &reader{Host: h, done: done, id: id, record: record}
	r.ctx, r.cancel = h.withSiloLifetime(ctx)
	context.AfterFunc(r.ctx, done)

	return r, infoOf(record), nil
}

// recheck verifies the hash of a file that this silo has found to be corrupt before: it reads the whole file, and rewinds it. It
// fails unless the file was repaired. This is needed because clients resume a failed download with a range request, whose hash
// cannot be checked. They would otherwise get the rest of the corrupt bytes.
func (r *reader) recheck(throttle func(bytes int)) error {
	if _, found := r.corrupt.Load(r.record.Name); !found {
		return nil
	}

	for buffer := make([]byte, maxWriteBytes); r.offset < int64(r.record.Size); {
		n, err := r.Read(buffer)
		throttle(n)
		if err != nil {
			return err
		}
	}

	r.corrupt.Delete(r.record.Name)
	_, err := r.Seek(0, io.SeekStart)
	return err
}

func (r *reader) Read(p []byte) (int, error) {
	remaining := int64(r.record.Size) - r.offset
	r.err = cmp.Or(r.err, context.Cause(r.ctx))
	if r.err != nil {
		return 0, r.err
	} else if remaining <= 0 {
		return 0, io.EOF
	}

	n, err := r.read(p[:min(int64(len(p)), remaining)])
	if r.hash != nil {
		_, _ = r.hash.Write(p[:n]) // It cannot fail.
	}

	switch isLast := int64(n) == remaining; {
	// The bytes are damaged: their hash is wrong, they end early, or the provider has none.
	case isLast && r.hash != nil && sumOf(r.hash) != r.record.Sum, !isLast && err == io.EOF, errors.Is(err, fs.ErrNotExist):
		r.damaged.Store(&damage{r.id, time.Now()})
		if !errors.Is(err, fs.ErrNotExist) {
			r.corrupt.Store(r.record.Name, nil)
		}
		r.err = fmt.Errorf("%s: %w. Upload it again", fileLabel(r.id), seam.ErrDamaged)
	case !isLast && err != nil:
		r.err = r.providerError(r.ctx, err)
	default:
		r.offset += int64(n)
		r.downloaded.Add(int64(n))
		return n, nil
	}

	return 0, r.err
}

// read reads from the provider's response, which it opens at r.offset if there is none. The silo's provider resumes a response
// that is interrupted, so its errors are final.
func (r *reader) read(p []byte) (int, error) {
	if r.body != nil {
		return r.body.Read(p)
	}

	body, err := r.silo.Provider.Get(r.ctx, r.record.Name, r.offset)
	if err != nil {
		return 0, err
	}

	r.body = body
	if r.offset == 0 {
		r.hash = xxh3.New()
	}

	return r.body.Read(p)
}

func (r *reader) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += r.offset
	case io.SeekEnd:
		offset += int64(r.record.Size)
	}

	if offset < 0 {
		return 0, fmt.Errorf("%s: the offset %d is before its start", fileLabel(r.id), offset)
	}

	if offset != r.offset {
		r.closeBody()
		r.offset = offset
		r.hash = nil
	}

	return offset, nil
}

func (r *reader) closeBody() {
	if r.body != nil {
		_ = r.body.Close() // It was only read.
	}
	r.body = nil
}

func (r *reader) Close() error {
	r.closeBody()
	r.cancel()
	r.done()
	return nil
}
