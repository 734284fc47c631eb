package store

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
)

// The limits of a [Record], in bytes.
const (
	MaxKey   = 8 << 10
	MaxValue = 1 << 30
)

// A Record is one change of a store. Its key may be any bytes. A nil Value deletes the key; an empty one does not.
type Record struct {
	Key   string
	Value []byte
}

// A Store keeps records for one node. Any goroutine may call its methods; the calls are serialized.
type Store interface {
	// Load calls each with every record, in the byte order of keys, and stops at its first error.
	// each may keep the value. It must not call the store. If Load fails, discard what each was given.
	Load(ctx context.Context, each func(key string, value []byte) error) error

	// Write applies a batch atomically and in order, and keeps no reference to it. If durable is set, this batch and
	// all before it are on disk when Write returns. Otherwise a crash may lose it, with all batches after it.
	//
	// An error means that none of the batch was written. So a write that has begun is not cancelled by ctx. The exception is a
	// [DamagedError]: if a disk fails during a sync, it is unknown what it has kept. The store then refuses all writes. The
	// outcome is also unknown if a browser keeps closing its connection to the database, but later writes may succeed then.
	Write(ctx context.Context, batch []Record, durable bool) error

	// Close lets others open the store. A second call does nothing.
	Close() error
}

var (
	// ErrFull means that the disk is full, or the browser's quota is used up. The store stays usable. A browser may keep counting
	// deleted or rejected data against the quota, until it compacts its files.
	ErrFull = errors.New("there is no room in the device's storage: free some space, then try again")
	// ErrInUse means that the store is already open, in this or another process or tab.
	ErrInUse = errors.New("the database is open already: close the program or tab that has it, or use another directory")
	// ErrClosed means that the store was closed.
	ErrClosed = errors.New("the database is closed: open it again")
	// ErrCleared means that the browser has deleted the database of an open store. It matches [ErrClosed]. [Open] creates a new
	// database.
	ErrCleared = fmt.Errorf("%w: the browser has deleted its database", ErrClosed)
	// ErrTooLarge means that a record exceeds [MaxKey] or [MaxValue].
	ErrTooLarge = errors.New("the record is too large: use a shorter key or a smaller value")
	// ErrUnavailable means that the browser gives this page no storage.
	ErrUnavailable = errors.New("this page has no IndexedDB or no Web Locks: serve it by HTTPS or from localhost, and allow it to store data")

	errNoName = errors.New("the database has no name: give a directory, or in a browser a name for IndexedDB")
)

// DamagedError means that a store is corrupt: it does not contain what was written to it.
type DamagedError struct {
	Dir   string // as given to Open
	Cause error
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("the database %q is damaged (%v): keep it, because it may have changes that no silo or peer has yet. "+
		"Restore a copy, or go on with another Dir", e.Dir, e.Cause)
}

func (e *DamagedError) Unwrap() error { return e.Cause }

var errChecksum = errors.New("a record does not match its checksum")

// checkBatch returns an error if a write must not begin, because a record is too large or ctx has ended.
func checkBatch(ctx context.Context, batch []Record) error {
	for _, r := range batch {
		if len(r.Key) > MaxKey || len(r.Value) > MaxValue {
			return fmt.Errorf("a key of %d bytes with a value of %d: %w", len(r.Key), len(r.Value), ErrTooLarge)
		}
	}

	return ctx.Err()
}

const sumSize = 4

// checksum covers the key too, so that a value is not mistaken for the value of another key.
func checksum(key, value []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE(key)+uint32(len(key)), crc32.IEEETable, value)
}

func visit(records []Record, each func(key string, value []byte) error) error {
	for _, r := range records {
		if err := each(r.Key, r.Value); err != nil {
			return err
		}
	}

	return nil
}
