// Package seam, which is internal, defines the interfaces between package files and a silo. A silo reaches the code that serves
// files only through a declared store (a named collection of files, files.Store), so a program without one does not link that
// code. It is an engine, and not for applications: see docs/stability.md.
package seam

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Prefix is the prefix of every store's kind. It lets backups find the records of a store that no build declares any more.
const Prefix = "files:"

// Package files documents these errors.
var (
	ErrNotFound = errors.New("there is no such file")
	ErrTooLarge = errors.New("the file is too large")
	ErrQuota    = errors.New("the owner's files would exceed their quota")
	ErrChanged  = errors.New("the key has another file than was expected")
	ErrStorage  = errors.New("the storage of files has failed")
	ErrDamaged  = errors.New("the bytes of the file are missing or damaged")
)

// Provider is files.Provider.
type Provider interface {
	Put(ctx context.Context, name string, content io.Reader, size int64) error
	Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error)
	Delete(ctx context.Context, name string) error
	KeepsDeleted(ctx context.Context) (bool, error)
}

// Store is a declared store.
type Store struct {
	// Size and Quota are the fields of files.Limits, with their defaults applied.
	Size, Quota int64
	// CheckKey returns an error if a string is not a valid key of the store's key type.
	CheckKey func(string) error
	// Problem is the error in the declaration, or nil.
	Problem error
	// NewHost is the same for all stores. It is nil in a browser.
	NewHost func(Silo) Host
}

// StoreOf returns the store that k declares, or nil if k is not a store.
func StoreOf(k wire.Kind) *Store {
	s, _ := k.Files().(*Store)
	return s
}

// Silo is what a Host requires of one incarnation of a silo. Any goroutine may call its functions.
type Silo struct {
	// Life ends with the incarnation.
	Life  context.Context
	Kinds map[string]wire.Kind
	// Provider accepts the object names that [NewName] returns, and keeps their bytes separate from those of other clusters.
	Provider Provider
	// Change runs f as an optimistic transaction: it commits the values that f has set if everything that f has read is still
	// current. Otherwise it calls f again. An error from f is also returned only if its reads are current. After a
	// wire.ErrUnknown the transaction may still commit.
	Change func(ctx context.Context, f func(Values) error) error
	// Scan calls each with the values of a kind. It may return a value that has just been changed.
	Scan func(ctx context.Context, kind string, each func(key string, value []byte)) error
	// InUse returns those object names that an upload, a download or a backup uses on any live silo.
	InUse func(ctx context.Context, names []string) ([]string, error)
}

// Values gives access to the ledger's states during one attempt of a transaction (Silo.Change). An absent value is empty.
type Values interface {
	Get(id wire.ID) ([]byte, error)
	// Set requires a Get of the same id before it.
	Set(id wire.ID, value []byte)
}

// Host serves all stores on one incarnation of a silo. Any goroutine may call its methods.
type Host interface {
	Put(ctx context.Context, id wire.ID, content io.Reader, u Upload) (Info, error)
	Open(ctx context.Context, id wire.ID) (io.ReadSeekCloser, Info, error)
	Stat(ctx context.Context, id wire.ID) (Info, error)
	Delete(ctx context.Context, id wire.ID, allows Condition) error
	Used(ctx context.Context, kind, owner string) (int64, error)

	// Erase deletes a file, and returns when the provider has deleted the bytes of all versions of the file.
	Erase(ctx context.Context, id wire.ID) (existed bool, err error)
	// InUse returns those object names that an upload or a download uses on this silo.
	InUse(names []string) []string
	// Tidy is the cleanup loop that removes the bytes of the files that this silo replaces or deletes. It returns when Silo.Life
	// ends.
	Tidy()
	// Sweep removes the bytes that any silo has left behind.
	Sweep(ctx context.Context) error
	Examine(*wire.Findings)
}

// Info is files.Info.
type Info struct {
	Size  int64
	Type  string
	Owner string
	Time  time.Time
	Tag   string
}

// Upload describes a file that is being uploaded.
type Upload struct {
	// Size is negative if it is unknown.
	Size        int64
	Type, Owner string
	// Counted is true if the quota of Owner applies. Callers without a principal share the quota of the empty principal.
	Counted bool
	Allows  Condition
}

// Condition reports whether the file with a tag may be replaced or deleted. The tag is empty if there is no file. A nil Condition
// allows everything.
type Condition func(tag string) bool

// Request is an HTTP request that the rules have allowed.
type Request struct {
	ID        wire.ID
	Principal string
	// Allowed checks the rules again.
	Allowed func() error
	// Pace counts transferred bytes, and throttles the transfer: it waits if other principals need the silo.
	Pace func(bytes int)
}

// Hosting is implemented by the engines (wire.Engine) of silos, of grains, and of the actions of invariants and triggers.
type Hosting interface {
	// FileHost returns nil if the node has no store.
	FileHost() (Host, error)
}

// HostOf returns the Host of an engine.
func HostOf(e wire.Engine) (h Host, err error) {
	if hosting, ok := e.(Hosting); ok {
		h, err = hosting.FileHost()
	}
	if h == nil && err == nil {
		err = fmt.Errorf("only a silo with the store in Config.Grains, and its grains and actions, can access files. Other programs use Silo.API, "+
			"and tests Silo(0) of their cluster: %w", wire.ErrUnsupported)
	}

	return h, err
}
