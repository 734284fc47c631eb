package commit

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The outbox grows for as long as a silo is down. This file moves its oldest deltas into the rows of the ledger's store, in
// batches of whole entries. Replicas may differ in which deltas they have moved. A checkpoint has these rows in its files. The
// stream of a snapshot contains the spilled deltas like any others, so it is the same on all replicas.

// A batch is two rows, whose keys end with the name of the batch.
const (
	batchRow = replicatedRows + "d" // holds the deltas, each prefixed with its length
	// indexRow holds a short hash of each variable in the batch, so that deleting a variable reads only the batches that may
	// contain it.
	indexRow = replicatedRows + "i"
)

const (
	// maxOutboxMemory is how much of the outbox stays in memory, if the rest can be moved to a store.
	maxOutboxMemory = 8 << 20
	// batchBytes is the size at which a batch accepts no further entry.
	batchBytes = 256 << 10
	// deltaOverhead is the approximate memory that a delta uses in addition to its key and its bytes.
	deltaOverhead = 64
)

func (d Delta) size() int { return len(d.Variable.Key()) + len(d.Bytes) + deltaOverhead }

// batchName names a batch. Batches sort by position.
type batchName struct {
	last uint64 // the position of its last entry
	// revision counts the deletions from the batch. Each deletion writes a new row and removes the old one, because an erasure
	// can find removed rows in the files of a store, but not overwritten ones.
	revision uint64
}

func (n batchName) String() string { return bigEndian(n.last) + bigEndian(n.revision) }

func batchNameOf(key string) batchName {
	name := []byte(key[len(indexRow):])
	return batchName{last: binary.BigEndian.Uint64(name), revision: binary.BigEndian.Uint64(name[8:])}
}

// spill is the part of an outbox that is in a store. After a failure of the store it may lack deltas, and the ledger is halted.
type spill struct {
	store   Store // if nil, nothing is spilled
	records systemRecords

	trimmed uint64 // no batch ends at or before this position
	last    uint64 // no batch ends after this position
}

// openSpill loads the existing batches of a store, which may be nil.
func openSpill(store Store, records systemRecords) spill {
	s := spill{store: store, records: records}
	if store != nil {
		s.eachIndex(func(name batchName, _ string) bool {
			s.last = name.last
			return true
		})
	}

	return s
}

// isAllowed reports whether deltas may be spilled. Earlier releases would overlook spilled deltas in a checkpoint, and a
// [MarkView] in the log proves that those releases can no longer read this ledger.
func (s *spill) isAllowed() bool { return s.store != nil && s.records.recordedView() > 0 }

func (s *spill) isEmpty() bool { return s.last <= s.trimmed }

// eachIndex calls each with the name and the index of every batch, in order, until each returns false. each may change the rows.
func (s *spill) eachIndex(each func(name batchName, index string) bool) {
	rows := s.store.CaptureRows()
	defer rows.Release()

	_ = rows.Scan(indexRow, bigEndian(s.trimmed), func(key, index string) bool { return each(batchNameOf(key), index) })
}

// add stores the deltas of one or more entries, which must be later than all stored entries.
func (s *spill) add(deltas []Delta) {
	s.last = deltas[len(deltas)-1].Pos
	s.putBatch(batchName{last: s.last}, deltas)
}

func (s *spill) putBatch(name batchName, deltas []Delta) {
	var batch, record []byte
	hashes := make([]string, 0, len(deltas))
	for _, d := range deltas {
		record = appendDelta(record[:0], d)
		batch = protowire.AppendBytes(batch, record)
		hashes = append(hashes, shortHash(d.Variable))
	}
	slices.Sort(hashes)

	s.store.AddRow(batchRow+name.String(), string(batch))
	s.store.AddRow(indexRow+name.String(), strings.Join(slices.Compact(hashes), ""))
}

func (s *spill) removeBatch(name batchName) {
	s.store.RemoveRow(batchRow + name.String())
	s.store.RemoveRow(indexRow + name.String())
}

// shortHash returns the entry for a variable in the index of a batch.
func shortHash(v wire.ID) string {
	return bigEndian(xxh3.HashStringSeed(v.Key(), xxh3.HashString(v.Kind())))[:4]
}

// trim drops the deltas at or before lowWatermark. None of them may remain, because the low watermark can decrease when a silo
// joins.
func (s *spill) trim(lowWatermark uint64) {
	if s.isEmpty() {
		return
	}

	s.eachIndex(func(name batchName, _ string) bool {
		if name.last > lowWatermark {
			s.removeFrom(name, func(d Delta) bool { return d.Pos <= lowWatermark })
			return false
		}

		s.removeBatch(name)
		s.trimmed = name.last

		return true
	})
}

// remove drops the deltas of a variable.
func (s *spill) remove(v wire.ID) {
	if s.isEmpty() {
		return
	}

	hash := shortHash(v)
	s.eachIndex(func(name batchName, index string) bool {
		if strings.Contains(index, hash) {
			s.removeFrom(name, func(d Delta) bool { return d.Variable == v })
		}

		return true
	})
}

// removeFrom rewrites a batch without the matching deltas, if it has any. The new batch may be empty.
func (s *spill) removeFrom(name batchName, matches func(Delta) bool) {
	row, _ := s.store.Row(batchRow + name.String())
	deltas, err := decodeBatch(row)
	if err != nil {
		return // only putBatch writes the row, and the store verifies checksums
	}
	if !slices.ContainsFunc(deltas, matches) {
		return
	}

	s.removeBatch(name)
	name.revision++
	s.putBatch(name, slices.DeleteFunc(deltas, matches))
}

func decodeBatch(row string) (deltas []Delta, err error) {
	for batch := []byte(row); len(batch) > 0; {
		record, n := protowire.ConsumeBytes(batch)
		if n < 0 {
			return nil, fmt.Errorf("%w: a batch of the outbox", errMalformed)
		}

		d, err := decodeDelta(record)
		if err != nil {
			return nil, err
		}

		deltas = append(deltas, d)
		batch = batch[n:]
	}

	return deltas, nil
}

// eachSpilled calls each with the deltas in rows that are after a position, in log order. It stops at the first error, and holds
// only one batch in memory at a time.
func eachSpilled(rows CapturedRows, after uint64, each func(Delta) error) error {
	var failure error
	err := rows.Scan(batchRow, bigEndian(after), func(_, row string) bool {
		var deltas []Delta
		deltas, failure = decodeBatch(row)
		if failure == nil {
			failure = eachAfter(deltas, after, each)
		}

		return failure == nil
	})

	return cmp.Or(failure, err)
}

// eachAfter calls each with the deltas that are after a position. It stops at the first error.
func eachAfter(deltas []Delta, after uint64, each func(Delta) error) error {
	for _, d := range deltas {
		if d.Pos <= after {
			continue
		}
		if err := each(d); err != nil {
			return err
		}
	}

	return nil
}
