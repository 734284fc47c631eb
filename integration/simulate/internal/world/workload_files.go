package world

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

const (
	uploadSize  = 8000
	uploadOwner = "ada"
)

// uploads replaces and downloads files. Only silos can use files.
type uploads struct {
	*world
	puts map[string]*list[*operation]
}

func startFiles(w *world) workload {
	l := &uploads{w, w.writesByKey()}
	w.repeat(3, 600*time.Millisecond, func() {
		if silos := w.main.serving(); len(silos) > 0 {
			pick(l.upload, l.download)(&pick(silos...).place, pick(w.keys()...))
		}
	})

	return workload{l.check, l.checkAll}
}

func contentOf(id int64) []byte { return bytes.Repeat(fmt.Appendf(nil, "%9d ", id), uploadSize/10) }

func (l *uploads) upload(at *place, key string) {
	o := l.begin("upload %s", key)
	l.puts[key].add(o)
	l.doAt(at, o, func(ctx context.Context, c grains.Caller) error {
		_, err := app.Uploads.At(c, key).Put(ctx, bytes.NewReader(contentOf(o.id)), files.Options{Owner: uploadOwner})
		return err
	})
}

func (l *uploads) download(at *place, key string) {
	o := l.begin("download %s", key)
	var id int64
	if l.doAt(at, o, func(ctx context.Context, c grains.Caller) (err error) {
		id, err = l.read(ctx, c, key)
		return err
	}) {
		l.verify("files", isLatest(l.puts[key].all(), id, o.id))
	}
}

// read returns the id of the upload that a file has, or 0 if there is no file.
func (l *uploads) read(ctx context.Context, c grains.Caller, key string) (id int64, _ error) {
	reader, err := app.Uploads.At(c, key).Open(ctx)
	if errors.Is(err, files.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer reader.Close()

	content, err := io.ReadAll(reader)
	if err != nil {
		return 0, err
	}

	if _, err := fmt.Sscan(string(content), &id); err != nil || !bytes.Equal(content, contentOf(id)) {
		l.fail("files", "the %d bytes of %s are not one whole upload", len(content), key)
	}

	return id, nil
}

func (l *uploads) checkAll(ctx context.Context, c grains.Caller, readAt int64) error {
	for key, puts := range l.puts {
		id, err := l.read(ctx, c, key)
		if err != nil {
			return err
		}
		l.verify("files", isLatest(puts.all(), id, readAt))
	}

	return nil
}

// check also deletes all files. Then no bytes and no used quota may stay, not even of broken uploads.
func (l *uploads) check() {
	atSilo := func(r request) {
		l.eventually("files", func(ctx context.Context) error {
			if silos := l.main.serving(); len(silos) > 0 {
				return r(ctx, pick(silos...).silo)
			}
			return errors.New("no silo serves")
		})
	}

	atSilo(func(ctx context.Context, c grains.Caller) error { return l.checkAll(ctx, c, never) })
	if !oneIn(4) { // The cleanup may take two minutes, which cost more CPU time than the rest of the seed.
		return
	}

	atSilo(func(ctx context.Context, c grains.Caller) error {
		for key := range l.puts {
			if err := app.Uploads.At(c, key).Delete(ctx); err != nil && !errors.Is(err, files.ErrNotFound) {
				return err
			}
		}

		if used, err := app.Uploads.Used(ctx, c, uploadOwner); err != nil || used > 0 || l.bucket.uploads() > 0 {
			return cmp.Or(err, fmt.Errorf("all files are deleted, but the bucket has %d, and %d bytes count as used", l.bucket.uploads(), used))
		}

		return nil
	})
}
