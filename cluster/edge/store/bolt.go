//go:build !js

package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"

	"go.etcd.io/bbolt"
)

// The file has one bucket. Its keys have a prefix, because bbolt does not allow an empty key. Its values begin with a checksum.
// The bucket's sequence number holds a sum over all values (see sumContribution), so a load notices when a record is missing.
var bucket = []byte("records")

const keyPrefix = "r"

// bolt is the native Store: one bbolt file, which Open (bolt_open.go) has checked. bbolt has no checksums on its data, so
// this type adds them.
type bolt struct {
	dir string

	mu      sync.Mutex
	db      *bbolt.DB    // nil when closed
	release func() error // unlocks and closes the file without going through bbolt
	damage  error        // the first DamagedError; all later loads and writes return it
}

// catchDamage turns panics and memory faults in f into a DamagedError. bbolt trusts the file that it maps, so a damaged file
// causes both.
func catchDamage(dir string, f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))

	defer func() {
		if p := recover(); p != nil {
			err = &DamagedError{dir, fmt.Errorf("%v", p)}
		}
	}()

	return f()
}

// withDB runs f unless the store is closed or damaged, and remembers damage.
func (s *bolt) withDB(f func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.db == nil {
		return ErrClosed
	}
	if s.damage != nil {
		return s.damage
	}

	err := catchDamage(s.dir, f)
	if _, ok := errors.AsType[*DamagedError](err); ok {
		s.damage = err
	}

	return err
}

func (s *bolt) Load(ctx context.Context, each func(key string, value []byte) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	// Call each only after all records have been read. It then sees nothing of a damaged store, and its own panics are not
	// mistaken for damage.
	var records []Record
	err := s.withDB(func() error {
		return s.db.View(func(tx *bbolt.Tx) (err error) {
			records, err = readAll(tx)
			if err != nil {
				return &DamagedError{s.dir, err}
			}
			return nil
		})
	})
	if err != nil {
		return err
	}

	return visit(records, each)
}

func readAll(tx *bbolt.Tx) (records []Record, err error) {
	b := tx.Bucket(bucket)
	if b == nil {
		return nil, errors.New("the file has no list of records")
	}

	var total uint64
	err = b.ForEach(func(key, stored []byte) error {
		if len(stored) < sumSize || binary.BigEndian.Uint32(stored) != checksum(key, stored[sumSize:]) {
			return errChecksum
		}

		total += sumContribution(stored)
		records = append(records, Record{string(key[len(keyPrefix):]), bytes.Clone(stored[sumSize:])})
		return nil
	})
	if err == nil && total != b.Sequence() {
		err = errors.New("records are missing")
	}

	return records, err
}

// sumContribution returns the amount that a stored value adds to the bucket's sequence number: its checksum, plus 1<<32 to count
// the record.
func sumContribution(stored []byte) uint64 {
	if stored == nil {
		return 0
	}
	return 1<<32 + uint64(binary.BigEndian.Uint32(stored))
}

// Write always syncs. Without that, a power cut can damage the whole bbolt file.
func (s *bolt) Write(ctx context.Context, batch []Record, _ bool) error {
	return s.withDB(func() error {
		if err := checkBatch(ctx, batch); err != nil || len(batch) == 0 {
			return err
		}

		var id int
		err := s.db.Update(func(tx *bbolt.Tx) error {
			id = tx.ID()
			return apply(tx.Bucket(bucket), batch)
		})
		if err == nil {
			return nil
		}

		// If only the last sync failed, the batch is visible in the file but may not be on disk. A reader then gets this
		// transaction's id.
		_ = s.db.View(func(tx *bbolt.Tx) error {
			if tx.ID() == id {
				err = &DamagedError{s.dir, err}
			}
			return nil
		})

		return wrapErr("write to", s.dir, err)
	})
}

func apply(b *bbolt.Bucket, batch []Record) (err error) {
	total := b.Sequence()
	for _, r := range batch {
		key := []byte(keyPrefix + r.Key)
		total -= sumContribution(b.Get(key))
		if r.Value == nil {
			err = b.Delete(key)
		} else {
			stored := binary.BigEndian.AppendUint32(make([]byte, 0, sumSize+len(r.Value)), checksum(key, r.Value))
			total += sumContribution(stored)
			err = b.Put(key, append(stored, r.Value...))
		}

		if err != nil {
			return err
		}
	}

	return b.SetSequence(total)
}

func (s *bolt) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.db == nil {
		return nil
	}

	db := s.db
	s.db = nil
	if s.damage != nil {
		// After a panic bbolt may hold its own locks forever, so close the file directly. Only the memory mapping is leaked.
		return s.release()
	}

	return db.Close()
}
