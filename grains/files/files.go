package files

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Errors, for errors.Is.
var (
	// ErrNotFound: the key has no file.
	ErrNotFound = seam.ErrNotFound
	// ErrTooLarge: the file has more than Limits.Size bytes.
	ErrTooLarge = seam.ErrTooLarge
	// ErrQuota: the owner's files would have more than Limits.Quota bytes.
	ErrQuota = seam.ErrQuota
	// ErrChanged: the key has another file than Options.If names.
	ErrChanged = seam.ErrChanged
	// ErrStorage: the directory or the provider has failed. Trying again is safe.
	ErrStorage = seam.ErrStorage
	// ErrDamaged: the key has a file, but its bytes are missing or have changed. Put it again, or delete it.
	ErrDamaged = seam.ErrDamaged
)

// Limits bound the files of a store. A later build may change them: files that are there already stay.
type Limits struct {
	// Size is the most bytes of one file, up to 64 GiB. Default 100 MiB.
	Size int64
	// Quota is the most bytes of all files of one owner, in the whole cluster. Each file counts as at least 4 KiB. Default:
	// 1 GiB, or Size if that is more. Negative: no limit.
	Quota int64
}

const defaultSize, defaultQuota, largestSize = 100 << 20, 1 << 30, 64 << 30

// Store is a declared store. It has at most one file for each key.
type Store[K comparable] struct {
	name   string
	limits Limits
}

// Of declares a store whose keys are texts. The name has up to 64 letters, digits, hyphens and underscores.
func Of(name string, limits Limits) Store[string] { return Store[string]{name, limits} }

// By gives a store keys of another type. K is any type that the key of a grain may have.
func By[K comparable](s Store[string]) Store[K] { return Store[K](s) }

// At returns the file of a key, whose text has 1 to 1,024 bytes. It makes no call. The caller is a silo, a grain or an action.
func (s Store[K]) At(c grains.Caller, key K) File {
	return File{wire.Of(c), wire.NewID(seam.Prefix+s.name, wire.MustKeyCodec[K]().Text(key))}
}

// Used returns how many bytes an owner has taken of its quota, with uploads under way and deleted bytes that stay.
func (s Store[K]) Used(ctx context.Context, c grains.Caller, owner string) (int64, error) {
	h, err := seam.HostOf(wire.Of(c))
	if err != nil {
		return 0, err
	}
	return h.Used(ctx, seam.Prefix+s.name, owner)
}

// Declaration returns the store's kind and types, for package rules.
func (s Store[K]) Declaration() (name string, key K, file File) {
	return seam.Prefix + s.name, key, file
}

// Kind is for generated code.
func (s Store[K]) Kind() grains.Kind {
	keys := wire.MustKeyCodec[K]()
	return kindOf(s.name, s.limits, func(text string) error {
		_, err := keys.Parse(text)
		return err
	})
}

//go:noinline
func kindOf(name string, l Limits, checkKey func(string) error) grains.Kind {
	s := &seam.Store{Size: cmp.Or(l.Size, defaultSize), CheckKey: checkKey, NewHost: newHost()}
	s.Quota = cmp.Or(l.Quota, max(defaultQuota, s.Size))
	if s.Size < 0 || s.Size > largestSize {
		s.Problem = fmt.Errorf("its Limits.Size is %d. Use 1 to %d bytes", s.Size, int64(largestSize))
	}

	return wire.NewFilesKind(seam.Prefix+name, s)
}

// File is the handle of one key in a store. Its methods may be called from any goroutine, but not inside an atomic block.
// No rule applies to them.
type File struct {
	engine wire.Engine
	id     wire.ID
}

// Info describes a file.
type Info struct {
	// Size is in bytes.
	Size int64
	// Type is the media type that the uploader has named. Nobody has checked that the bytes fit it.
	Type string
	// Owner is the principal who has uploaded the file, or Options.Owner.
	Owner string
	// Time is when the upload ended.
	Time time.Time
	// Tag is new after each upload. HTTP shows it as the ETag.
	Tag string
}

// Options are those of [File.Put].
type Options struct {
	// Type is the media type, such as "image/png". Default "application/octet-stream".
	Type string
	// Owner is the principal towards whose quota the file counts. Default: none, and no quota applies.
	Owner string
	// Size is the exact number of bytes, if you know it. Then a file that is too large is refused before it is read.
	Size int64
	// If is the tag of the only file that may be replaced, or [Absent]. Default: any file is replaced.
	If string
}

// Absent, as Options.If, puts a file only if the key has none.
const Absent = "none"

// Put stores content until its end, in place of the key's file. Readers see the old file until the new one is whole and durable.
//
// Errors: ErrTooLarge, ErrQuota, ErrChanged, ErrStorage, and those of content. After grains.ErrUnknown the file may be stored.
// After any other error nothing has changed.
func (f File) Put(ctx context.Context, content io.Reader, o Options) (Info, error) {
	h, err := seam.HostOf(f.engine)
	if err != nil {
		return Info{}, err
	}
	u := seam.Upload{Size: cmp.Or(o.Size, -1), Type: o.Type, Owner: o.Owner, Counted: o.Owner != ""}
	if o.If != "" {
		u.Allows = func(tag string) bool { return cmp.Or(tag, Absent) == o.If }
	}

	wire.RecordChange(ctx)
	info, err := h.Put(ctx, f.id, content, u)
	return Info(info), err
}

// Reader reads one file, also if that is replaced or deleted meanwhile. Errors of Read: ErrStorage and ErrDamaged.
type Reader struct {
	io.ReadSeekCloser
	Info
}

// Open returns a reader, which lasts until it is closed or ctx ends. The error is ErrNotFound if the key has no file.
func (f File) Open(ctx context.Context) (*Reader, error) {
	h, err := seam.HostOf(f.engine)
	if err != nil {
		return nil, err
	}

	content, info, err := h.Open(ctx, f.id)
	if err != nil {
		return nil, err
	}

	return &Reader{content, Info(info)}, nil
}

// Stat describes the file, and reads none of its bytes. The error is ErrNotFound if the key has no file.
func (f File) Stat(ctx context.Context) (Info, error) {
	h, err := seam.HostOf(f.engine)
	if err != nil {
		return Info{}, err
	}

	info, err := h.Stat(ctx, f.id)
	return Info(info), err
}

// Delete deletes the file, if there is one. Its bytes go when no download and no backup reads them.
func (f File) Delete(ctx context.Context) error {
	h, err := seam.HostOf(f.engine)
	if err != nil {
		return err
	}

	wire.RecordChange(ctx)
	return h.Delete(ctx, f.id, nil)
}

// Provider keeps the bytes of files for all silos of a cluster: see silo.Config.Files. Module grains/files/s3 has one for S3,
// and silo.FilesIn one for a directory. One of your own needs these methods, which any goroutine may call:
//
//	// Put stores content until its end, and returns when that is durable. Size is negative if it is unknown.
//	Put(ctx context.Context, name string, content io.Reader, size int64) error
//	// Get reads from an offset to the end. The error matches fs.ErrNotExist if the name has no bytes.
//	Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error)
//	// Delete removes the bytes of a name, and all that a Put which failed has left. It succeeds if there are none.
//	Delete(ctx context.Context, name string) error
//	// KeepsDeleted says whether deleted bytes may stay, as in a bucket with versions. An erasure then says so.
//	KeepsDeleted(ctx context.Context) (bool, error)
//
// A name is the cluster's id, a slash, and 32 random hex digits. It never contains a key, and never gets other bytes.
type Provider = seam.Provider
