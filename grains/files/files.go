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

// The errors of this package. Test for them with errors.Is.
var (
	// ErrNotFound means that the key has no file.
	ErrNotFound = seam.ErrNotFound
	// ErrTooLarge means that the file has more than Limits.Size bytes.
	ErrTooLarge = seam.ErrTooLarge
	// ErrQuota means that the owner's files would exceed Limits.Quota bytes.
	ErrQuota = seam.ErrQuota
	// ErrChanged means that the key's current file does not match Options.If.
	ErrChanged = seam.ErrChanged
	// ErrStorage means that the directory or the provider has failed. It is safe to retry.
	ErrStorage = seam.ErrStorage
	// ErrDamaged means that the key has a file, but its bytes are missing or corrupt. Upload the file again, or delete it.
	ErrDamaged = seam.ErrDamaged
)

// Limits restrict the files of a store. A later build may change the limits, which does not affect existing files.
type Limits struct {
	// Size is the maximum size of one file in bytes, up to 64 GiB. Default 100 MiB.
	Size int64
	// Quota is the maximum total size of one owner's files in bytes, across the whole cluster. Each file counts as at least 4
	// KiB. The default is 1 GiB, or Size if that is more. A negative value means no limit.
	Quota int64
}

const defaultSize, defaultQuota, maxSize = 100 << 20, 1 << 30, 64 << 30

// Store is a declared store. It has at most one file per key.
type Store[K comparable] struct {
	name   string
	limits Limits
}

// Of declares a store whose keys are strings. The name has up to 64 letters, digits, hyphens and underscores.
func Of(name string, limits Limits) Store[string] { return Store[string]{name, limits} }

// By gives a store keys of another type. K is any type that the key of a grain may have.
func By[K comparable](s Store[string]) Store[K] { return Store[K](s) }

// At returns the handle of the file with a key, whose text form must have 1 to 1,024 bytes. It makes no remote call. The caller
// must be a silo, a grain or the action of an invariant or a trigger.
func (s Store[K]) At(c grains.Caller, key K) File {
	return File{wire.Of(c), wire.NewID(seam.Prefix+s.name, wire.MustKeyCodec[K]().Text(key))}
}

// Used returns how many bytes of its quota an owner uses. This includes uploads in progress, and deleted files whose bytes have
// not been removed yet.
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
	if s.Size < 0 || s.Size > maxSize {
		s.Problem = fmt.Errorf("its Limits.Size is %d. Use 1 to %d bytes", s.Size, int64(maxSize))
	}

	return wire.NewFilesKind(seam.Prefix+name, s)
}

// File is the handle of one key in a store. Its methods may be called from any goroutine, but not inside a transaction. They are
// not checked against authorization rules.
type File struct {
	engine wire.Engine
	id     wire.ID
}

// Info describes a file.
type Info struct {
	// Size is in bytes.
	Size int64
	// Type is the media type that the uploader has declared. It is not verified against the content.
	Type string
	// Owner is the principal who has uploaded the file, or Options.Owner.
	Owner string
	// Time is when the upload ended.
	Time time.Time
	// Tag identifies the upload, and changes with each one. Over HTTP it is the ETag.
	Tag string
}

// Options are the options of [File.Put].
type Options struct {
	// Type is the media type, such as "image/png". Default "application/octet-stream".
	Type string
	// Owner is the principal towards whose quota the file counts. Default: none, and no quota applies.
	Owner string
	// Size is the exact number of bytes, if you know it. Then a file that is too large is refused before it is read.
	Size int64
	// If makes the upload conditional. It is the tag of the only file that may be replaced, or [Absent]. Default: any file is
	// replaced.
	If string
}

// Absent is a value for Options.If that stores a file only if the key has none.
const Absent = "none"

// Put reads content to its end, and stores it in place of the key's file. Readers see the old file until the new one is complete
// and durable.
//
// Errors: ErrTooLarge, ErrQuota, ErrChanged, ErrStorage, and any error from reading content. After grains.ErrUnknown the file may
// or may not have been stored. After any other error nothing has changed.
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

// Reader reads one version of a file, even if the file is replaced or deleted in the meantime. Read may fail with ErrStorage or
// ErrDamaged.
type Reader struct {
	io.ReadSeekCloser
	Info
}

// Open returns a reader, which is valid until it is closed or ctx ends. The error is ErrNotFound if the key has no file.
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

// Delete deletes the file, if there is one. Its bytes are removed once no download and no backup is reading them.
func (f File) Delete(ctx context.Context) error {
	h, err := seam.HostOf(f.engine)
	if err != nil {
		return err
	}

	wire.RecordChange(ctx)
	return h.Delete(ctx, f.id, nil)
}

// Provider stores the bytes of files for all silos of a cluster: see silo.Config.Files. Module grains/files/s3 has a provider for
// S3, and silo.FilesIn returns one for a directory. A custom provider needs the following methods, which any goroutine may call:
//
//	// Put stores all of content, and returns when it is durable. size is negative if it is unknown.
//	Put(ctx context.Context, name string, content io.Reader, size int64) error
//	// Get reads from an offset to the end. The error matches fs.ErrNotExist if the name has no bytes.
//	Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error)
//	// Delete removes the bytes of a name, and anything that a failed Put has left. It succeeds if there are none.
//	Delete(ctx context.Context, name string) error
//	// KeepsDeleted reports whether deleted bytes may be retained, as in a versioned bucket. An erasure then reports this.
//	KeepsDeleted(ctx context.Context) (bool, error)
//
// A name is the cluster's id, a slash, and 32 random hex digits. It never contains a key, and is never reused for other content.
type Provider = seam.Provider
