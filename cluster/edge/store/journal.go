package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"sort"
)

// In a browser, batches go to a journal first, which is a write-ahead log in a file of fixed size. A checkpoint moves them to the
// database, in one transaction that also gives the journal a new epoch, a random number that each entry repeats. Entries of another
// epoch are ignored, so the file never needs to be truncated. The layout below gives sizes in bytes.
//
//	file    8 time of creation; entries
//	entry   4 checksum of the rest  8 epoch  4 checksum of the entry before  4 bytes synced before it  4 size; records
//	record  varint size, key; varint size + 1, value; or 0 for a deletion
const (
	journalSize  = 512 << 10
	journalStart = 8
	entryHeader  = 4 + 8 + 4 + 4 + 4

	// checkpointAt is the offset that entries normally stay below. The rest of the file is for deletions while the database
	// is full.
	checkpointAt = journalSize / 2
)

var errJournal = errors.New("its write-ahead file lacks a part of what was written to it")

// journal is an in-memory copy of the file's entries of one epoch. It does no I/O: indexed.append writes the entries that it
// encodes. The zero value has no epoch, and accepts no entries.
type journal struct {
	epoch   uint64
	entries []byte
	sum     uint32 // the checksum of the last entry
	synced  int    // how many bytes of entries are known to be on disk
}

// encodeEntry encodes a batch as the next entry, and returns it with its offset in the file. It returns nil if the entry might
// end beyond limit, or if there is no epoch. The entry becomes part of the journal only after [journal.markWritten].
func (j *journal) encodeEntry(batch []Record, limit int) (entry []byte, offset int) {
	offset = journalStart + len(j.entries)
	remaining := limit - offset - entryHeader
	for _, r := range batch {
		remaining -= len(r.Key) + len(r.Value) + 2*binary.MaxVarintLen32
		if remaining < 0 {
			break
		}
	}

	if j.epoch == 0 || remaining < 0 {
		return nil, 0
	}

	j.entries = slices.Grow(j.entries, limit-offset-remaining)
	b := j.entries[len(j.entries):][:entryHeader]
	for _, r := range batch {
		b = append(binary.AppendUvarint(b, uint64(len(r.Key))), r.Key...)
		if r.Value == nil {
			b = append(b, 0)
		} else {
			b = append(binary.AppendUvarint(b, uint64(len(r.Value))+1), r.Value...)
		}
	}

	binary.BigEndian.PutUint64(b[4:], j.epoch)
	binary.BigEndian.PutUint32(b[12:], j.sum)
	binary.BigEndian.PutUint32(b[16:], uint32(j.synced))
	binary.BigEndian.PutUint32(b[20:], uint32(len(b)-entryHeader))
	binary.BigEndian.PutUint32(b, crc32.ChecksumIEEE(b[4:]))

	return b, offset
}

// markWritten records that the most recently encoded entry has been written to the file.
func (j *journal) markWritten(entry []byte, synced bool) {
	j.entries, j.sum = j.entries[:len(j.entries)+len(entry)], binary.BigEndian.Uint32(entry)
	if synced {
		j.synced = len(j.entries)
	}
}

// restart empties the journal after a checkpoint, and gives it the new epoch.
func (j *journal) restart(epoch uint64) { *j = journal{epoch: epoch, entries: j.entries[:0]} }

// readJournal returns the entries of an epoch, up to the first entry that a crash has torn. It fails if a later entry shows that
// the torn entry had been synced: in that case durable writes have been lost.
func readJournal(file []byte, epoch uint64) (journal, error) {
	if len(file) != journalSize {
		return journal{}, errJournal
	}

	j := journal{epoch: epoch}
	entries := file[journalStart:]
	end := 0
	for {
		e := intactEntry(entries[end:], epoch)
		if e == nil || binary.BigEndian.Uint32(e[12:]) != j.sum { // an entry from before a crash may follow newer entries in the file
			break
		}

		end = end + len(e)
		j.sum = binary.BigEndian.Uint32(e)
	}

	// Search the rest of the file for an intact entry of this epoch that was written when more than end bytes were synced.
	epochBytes := binary.BigEndian.AppendUint64(nil, epoch)
	for rest := entries[end:]; len(rest) > entryHeader; rest = rest[1:] {
		i := bytes.Index(rest[4:], epochBytes)
		if i < 0 {
			break
		}

		rest = rest[i:]
		if e := intactEntry(rest, epoch); e != nil && int(binary.BigEndian.Uint32(e[16:])) > end {
			return journal{}, errJournal
		}
	}

	j.entries = bytes.Clone(entries[:end])
	return j, nil
}

// intactEntry returns the entry of this epoch that b begins with, or nil if there is no intact one.
func intactEntry(b []byte, epoch uint64) []byte {
	if len(b) < entryHeader || binary.BigEndian.Uint64(b[4:]) != epoch {
		return nil
	}

	size := entryHeader + uint64(binary.BigEndian.Uint32(b[20:]))
	if size > uint64(len(b)) || crc32.ChecksumIEEE(b[4:size]) != binary.BigEndian.Uint32(b) {
		return nil
	}

	return b[:size]
}

// records returns the last record of each key, in key order. Their values point into the journal's memory.
func (j *journal) records() []Record {
	var all []Record
	for rest := j.entries; len(rest) > 0; {
		size := entryHeader + int(binary.BigEndian.Uint32(rest[20:]))
		for b := rest[entryHeader:size]; len(b) > 0; {
			length, n := binary.Uvarint(b)
			r := Record{Key: string(b[n:][:length])}
			b = b[n:][length:]
			length, n = binary.Uvarint(b)
			b = b[n:]
			if length > 0 {
				r.Value = b[:length-1]
				b = b[length-1:]
			}

			all = append(all, r)
		}

		rest = rest[size:]
	}

	slices.Reverse(all)
	sort.SliceStable(all, func(i, j int) bool { return all[i].Key < all[j].Key }) // less WebAssembly code than slices.SortStableFunc
	return slices.CompactFunc(all, func(a, b Record) bool { return a.Key == b.Key })
}

// overlay returns stored with the journal's changes applied. Both stored and the result are in key order.
func (j *journal) overlay(stored []Record) []Record {
	newer := j.records()
	if len(newer) == 0 {
		return stored
	}

	all := make([]Record, 0, len(stored)+len(newer))
	for _, r := range newer {
		for ; len(stored) > 0 && stored[0].Key <= r.Key; stored = stored[1:] {
			if stored[0].Key != r.Key {
				all = append(all, stored[0])
			}
		}

		if r.Value != nil {
			all = append(all, Record{r.Key, bytes.Clone(r.Value)})
		}
	}

	return append(all, stored...)
}
