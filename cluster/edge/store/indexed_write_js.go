package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall/js"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
)

// This file writes to the Store of a browser, under indexed.mu. Write appends a batch to the journal, a write-ahead log, if it can.
// Otherwise it makes a checkpoint: one IndexedDB transaction with the journal's records and the batch. Only deletions may use the
// second half of the journal, and only when the database is full. So a full store can still be emptied.

// While a journal is in use, the database has a record with its epoch, a random number that marks its valid entries. The key of
// that epoch record is a number, unlike the key of any other record. Its value is a frame that an earlier release, which has no
// journal, reads as the record with the store's format number, here 2. That release does not know format 2. So it refuses the
// store, instead of overlooking the journal's records.
const (
	epochRecordKey   = 1
	formatRecordKey  = "m"
	epochValuePrefix = "\x08\x02\x79" // protobuf: field 1 has the value 2, and field 15 holds the 8 bytes of the epoch
)

func epochRecordOf(epoch uint64) []byte {
	return appendFrame(nil, Record{formatRecordKey, binary.BigEndian.AppendUint64([]byte(epochValuePrefix), epoch)})
}

// recoverJournal reads the journal that the last page has left, if there is one.
func (s *indexed) recoverJournal(ctx context.Context) error {
	epochRecords, err := s.read(ctx, js.ValueOf(epochRecordKey))
	if err != nil || len(epochRecords) == 0 {
		return err
	}
	if len(epochRecords[0].Value) != len(epochValuePrefix)+8 {
		return &DamagedError{s.name, errChecksum}
	}

	file, err := loadJournalFile(ctx, s.name)
	if err != nil {
		return s.wrapErr("read the write-ahead file of", err)
	}

	s.journal, err = readJournal(file, binary.BigEndian.Uint64(epochRecords[0].Value[len(epochValuePrefix):]))
	if err != nil {
		return &DamagedError{s.name, err}
	}

	s.journalRecovered = true
	return nil
}

// startJournal runs on a goroutine that Open starts. It opens the journal's file, and gives it to the store once the file is
// minJournalAge old. Until then, or if the file cannot be opened, each batch is written as an IndexedDB transaction. A file that
// an earlier page has used is old enough.
func (s *indexed) startJournal(ctx context.Context) {
	defer close(s.started)

	f, age, err := openJournalFile(ctx, s.name)
	if err != nil {
		return
	}

	if !s.journalRecovered && age < minJournalAge {
		backoff.Sleep(ctx, minJournalAge-max(age, 0))
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.file = f
	if s.closed || s.fatalErr != nil {
		s.stopJournal()
	}
}

func (s *indexed) stopJournal() {
	if s.file != nil {
		s.file.close()
		s.file = nil
	}
}

// closeJournal moves the journal's records to the database, and erases them from the file, so that deleting the database leaves
// no data behind. If the database has no space for them, the journal stays for the next Open.
func (s *indexed) closeJournal() {
	f := s.file
	s.file = nil
	moved := s.journal.epoch == 0 || s.checkpoint(nil, true) == nil

	if f == nil {
		return
	}

	if moved || s.lifetime.Err() != nil {
		_ = f.write(make([]byte, journalSize-journalStart), journalStart, false)
	}

	f.close()
}

func (s *indexed) Write(ctx context.Context, batch []Record, durable bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.relock()
	switch {
	case s.closed:
		return ErrClosed
	case s.fatalErr != nil:
		return s.fatalErr
	}

	if err := checkBatch(ctx, batch); err != nil || len(batch) == 0 && !durable {
		return err
	}

	// fileErr is an error from writing the file, which may or may not contain the batch afterwards. A successful checkpoint makes
	// that harmless, because it ends the epoch.
	appended, fileErr := s.append(batch, checkpointAt, durable)
	if appended {
		return nil
	}

	err := s.wrapErr("write to", s.checkpoint(batch, durable))
	// The database has no space for the journal's records. Deletions must still succeed, so they go to the reserved half of the
	// file.
	if errors.Is(err, ErrFull) && !slices.ContainsFunc(batch, isPut) && fileErr == nil {
		appended, fileErr = s.append(batch, journalSize, true)
		if appended {
			// The deletions are durable in the journal, so this transaction may fail. It frees space in the database, which would
			// otherwise stay full forever.
			_ = s.transact(relaxed, func(objects js.Value) { s.apply(objects, slices.DeleteFunc(s.journal.records(), isPut)) })
			return nil
		}
	}

	if err != nil && fileErr != nil { // the file may contain the batch
		s.fatalErr = &DamagedError{s.name, fmt.Errorf("%w, and then %v", fileErr, err)}
		return s.fatalErr
	}

	return err
}

func isPut(r Record) bool { return r.Value != nil }

// append writes a batch to the journal, if the journal is in use and the entry fits below limit. A file that fails is not used
// again.
func (s *indexed) append(batch []Record, limit int, sync bool) (appended bool, err error) {
	if s.file == nil || s.inDoubt || s.connectionLost.Load() { // a journal is valid only together with its database
		return false, nil
	}

	entry, offset := s.journal.encodeEntry(batch, limit)
	if entry == nil {
		return false, nil
	}

	switch err := s.file.write(entry, offset, sync); {
	case errors.Is(s.wrapErr("write to", err), ErrFull): // nothing was written
		return false, nil
	case err != nil:
		s.stopJournal()
		return false, err
	}

	s.journal.markWritten(entry, sync)
	return true, nil
}

// checkpoint writes the journal's records and a batch to the database, in one transaction. That transaction also stores the record
// of a new epoch. It deletes the epoch record instead if there is no file or only deletions are written.
func (s *indexed) checkpoint(batch []Record, durable bool) error {
	journaled := s.journal.records()
	var epoch uint64
	if s.file != nil && (slices.ContainsFunc(batch, isPut) || slices.ContainsFunc(journaled, isPut)) { // deletions must not need any space
		epoch = max(rand.Uint64(), 1)
	}

	durability := relaxed

	// With a journal the transaction must be on the disk. The next entry overwrites the old ones, and is valid only with the new
	// epoch record. A sync of that entry also guarantees that this batch is durable.
	if durable || epoch != 0 || s.journal.epoch != 0 {
		durability = strict
	}

	err := s.transact(durability, func(objects js.Value) {
		s.apply(objects, journaled)
		s.apply(objects, batch)

		switch {
		case epoch != 0:
			objects.Call("put", script.Array(epochRecordOf(epoch)), epochRecordKey)
		case s.journal.epoch != 0 || s.inDoubt: // the database has an epoch record, or may have one
			objects.Call("delete", epochRecordKey)
		case len(batch) == 0: // a transaction without a change would sync nothing
			objects.Call("put", 0, 0)
			objects.Call("delete", 0)
		}
	})
	if err == nil {
		s.inDoubt = false
		s.journal.restart(epoch)
	}

	return err
}

// apply adds records to a transaction.
func (s *indexed) apply(objects js.Value, records []Record) {
	for _, r := range records {
		s.sizes.record(r.Key)
	}

	var scratch [256]byte
	for rest := records; len(rest) > 0; {
		r, n := rest[0], s.sizes.rangeLength(rest) // a range costs the browser as much as one key
		switch key := s.key.fill([]byte(r.Key)); {
		case n > 1:
			objects.Call("delete", js.Global().Get("IDBKeyRange").Call("bound", key, script.Array([]byte(rest[n-1].Key))))
		case r.Value == nil:
			objects.Call("delete", key)
		default:
			objects.Call("put", s.frame.fill(appendFrame(scratch[:0], r)), key)
		}

		rest = rest[n:]
	}
}

// transact runs one writing transaction to completion. fill must not block: the browser would commit the requests made so far.
// fill may be called again, with a new connection.
func (s *indexed) transact(durability js.Value, fill func(objects js.Value)) error {
	inDoubt, err := s.withConnection(func() error { return s.transactOnce(durability, fill) })
	if inDoubt && err != nil && !errors.Is(err, ErrCleared) {
		s.inDoubt = true
		return fmt.Errorf("the connection to the database was lost, and it may have the records: %v", err) // not wrapped, so that it does not match ErrFull
	}

	return err
}

func (s *indexed) transactOnce(durability js.Value, fill func(objects js.Value)) error {
	var tx js.Value
	err := script.Try(func() {
		tx = s.db.Call("transaction", objectStoreValue, readWrite, durability)
		fill(tx.Call("objectStore", objectStoreValue))
		tx.Call("commit")
	})
	if err == nil {
		tx.Set("oncomplete", s.onComplete)
		tx.Set("onabort", s.onAbort)
		return <-s.ended
	}

	if tx.Truthy() {
		_ = script.Try(func() { tx.Call("abort") })
	}

	return err
}

// reusedArray is a Uint8Array for arguments that the browser copies before the call returns. Each new array costs Go a finalizer.
type reusedArray struct {
	array js.Value
	size  int
}

// maxReused is the size of the largest array that is kept.
const maxReused = 4 << 10

// fill returns an array that contains exactly b. A subarray would not do, because the browser would store its whole buffer.
func (r *reusedArray) fill(b []byte) js.Value {
	if len(b) > 0 && len(b) == r.size {
		js.CopyBytesToJS(r.array, b)
		return r.array
	}

	array := script.Array(b)
	if len(b) <= maxReused {
		r.array = array
		r.size = len(b)
	}

	return array
}
