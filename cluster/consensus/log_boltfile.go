package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
)

// This file reads and writes the file format of the bolt database, for metaStore (log_metastore.go). The log keeps its term, its vote
// and the list of its files in such a file, because release 0.1 looks for them there.
//
// The bolt library is not used, because it does not validate the file that it maps: one flipped byte makes it panic in a
// goroutine of its own, fall back to the previous state, or return a wrong vote. Here every bound is checked, and the file is
// always rewritten in full.
//
// The format is bolt's version 2: pages with a header of 16 bytes. Each of the first two pages holds a checksummed meta record
// that points to the root page. The record with the greater transaction id is the current one.

// buckets holds the contents of a bolt file, by bucket name and then by key.
type buckets map[string]map[string][]byte

const (
	boltPageSize = 4096
	boltMagic    = 0xED0CDAED
	boltVersion  = 2

	boltBranch   = 0x01
	boltLeaf     = 0x02
	boltMeta     = 0x04
	boltFreelist = 0x10

	boltHeaderSize       = 16 // the header of a page
	boltElementSize      = 16 // the descriptor of each key in a page
	boltBucketHeaderSize = 16 // the start of a bucket's value: its root page and a sequence number
	boltMetaSize         = 64 // the meta record, whose last 8 bytes are its checksum
)

var byteOrder = binary.LittleEndian // bolt uses the native byte order, which in practice is little-endian

// encodeBolt returns a bolt file with the given contents. txID is bolt's transaction id, and must be at least 1.
func encodeBolt(contents buckets, txID uint64) []byte {
	names := slices.Sorted(maps.Keys(contents))
	file := make([]byte, 4*boltPageSize) // two meta pages, the freelist, and the list of buckets
	roots := map[string][]byte{}
	for _, name := range names {
		value := make([]byte, boltBucketHeaderSize)
		byteOrder.PutUint64(value, uint64(len(file)/boltPageSize))
		roots[name] = value
		file = append(file, encodeBoltLeaf(uint64(len(file)/boltPageSize), contents[name], 0)...)
	}

	putBoltPageHeader(file[2*boltPageSize:], 2, boltFreelist, 0, 0)
	copy(file[3*boltPageSize:], encodeBoltLeaf(3, roots, 1))

	for i := range uint64(2) {
		page := file[i*boltPageSize:]
		putBoltPageHeader(page, i, boltMeta, 0, 0)
		record := page[boltHeaderSize:][:boltMetaSize]
		byteOrder.PutUint32(record, boltMagic)
		byteOrder.PutUint32(record[4:], boltVersion)
		byteOrder.PutUint32(record[8:], boltPageSize)
		byteOrder.PutUint64(record[16:], 3) // the page with the list of buckets
		byteOrder.PutUint64(record[32:], 2) // the freelist page
		byteOrder.PutUint64(record[40:], uint64(len(file)/boltPageSize))
		recordTxID := txID
		if txID%2 != i { // this is the record of the previous transaction
			recordTxID--
		}

		byteOrder.PutUint64(record[48:], recordTxID)
		byteOrder.PutUint64(record[56:], boltChecksum(record))
	}

	return file
}

func boltChecksum(record []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(record[:boltMetaSize-8])
	return h.Sum64()
}

func putBoltPageHeader(page []byte, id uint64, kind, count uint16, overflow uint32) {
	byteOrder.PutUint64(page, id)
	byteOrder.PutUint16(page[8:], kind)
	byteOrder.PutUint16(page[10:], count)
	byteOrder.PutUint32(page[12:], overflow)
}

// encodeBoltLeaf returns a leaf node with the given keys and values, on as many pages as it needs.
func encodeBoltLeaf(id uint64, values map[string][]byte, flags uint32) []byte {
	keys := slices.Sorted(maps.Keys(values))
	page := make([]byte, boltHeaderSize+len(keys)*boltElementSize)
	for i, key := range keys {
		offset := boltHeaderSize + i*boltElementSize
		byteOrder.PutUint32(page[offset:], flags)
		byteOrder.PutUint32(page[offset+4:], uint32(len(page)-offset))
		byteOrder.PutUint32(page[offset+8:], uint32(len(key)))
		byteOrder.PutUint32(page[offset+12:], uint32(len(values[key])))
		page = append(append(page, key...), values[key]...)
	}

	pages := (len(page) + boltPageSize - 1) / boltPageSize
	putBoltPageHeader(page, id, boltLeaf, uint16(len(keys)), uint32(pages-1))
	return append(page, make([]byte, pages*boltPageSize-len(page))...)
}

var errBolt = errors.New("not the structure of a bolt file")

// decodeBolt returns the contents of a file that bolt or encodeBolt wrote, and its last transaction id.
func decodeBolt(file []byte) (buckets, uint64, error) {
	if len(file) < boltHeaderSize+boltMetaSize {
		return nil, 0, fmt.Errorf("%w: %d bytes", errBolt, len(file))
	}

	// Both meta records are intact in every file that bolt has written to, because it writes one at a time, within a sector.
	// Using the older record alone would return a stale state.
	pageSize := uint64(byteOrder.Uint32(file[boltHeaderSize+8:]))
	if pageSize < 512 || pageSize > 1<<16 || uint64(len(file)) < 2*pageSize {
		return nil, 0, fmt.Errorf("%w: pages of %d bytes", errBolt, pageSize)
	}

	r := boltReader{file: file, pageSize: pageSize, seen: map[uint64]bool{}}
	var root, txID uint64
	for i := range uint64(2) {
		record := file[i*pageSize+boltHeaderSize:][:boltMetaSize]
		if byteOrder.Uint32(record) != boltMagic || byteOrder.Uint32(record[4:]) != boltVersion || byteOrder.Uint64(record[56:]) != boltChecksum(record) {
			return nil, 0, fmt.Errorf("%w: the checksum of record %d", errBolt, i)
		}

		if n := byteOrder.Uint64(record[48:]); n >= txID {
			root = byteOrder.Uint64(record[16:])
			txID = n
		}
	}

	out := buckets{}
	err := r.walkTree(root, func(flags uint32, key, value []byte) error {
		if flags&1 == 0 || len(value) < boltBucketHeaderSize {
			return fmt.Errorf("%w: bucket %q", errBolt, key)
		}

		keys := map[string][]byte{}
		out[string(key)] = keys

		addKey := func(flags uint32, key, value []byte) error {
			if flags != 0 {
				return fmt.Errorf("%w: key %q", errBolt, key)
			}
			keys[string(key)] = slices.Clone(value)
			return nil
		}

		if rootPage := byteOrder.Uint64(value); rootPage != 0 {
			return r.walkTree(rootPage, addKey)
		}

		return r.walkLeaf(value[boltBucketHeaderSize:], addKey) // a small bucket is stored inline in its value
	})

	return out, txID, err
}

type boltReader struct {
	file     []byte
	pageSize uint64
	seen     map[uint64]bool // visited pages; each page may be referenced only once
}

// walkTree calls visit for every key of the B+tree whose root is the page id.
func (r boltReader) walkTree(id uint64, visit func(flags uint32, key, value []byte) error) error {
	if id < 2 || id >= uint64(len(r.file))/r.pageSize || r.seen[id] {
		return fmt.Errorf("%w: page %d", errBolt, id)
	}

	r.seen[id] = true
	page := r.file[id*r.pageSize:]
	length := (uint64(byteOrder.Uint32(page[12:])) + 1) * r.pageSize
	if byteOrder.Uint64(page) != id || length > uint64(len(page)) {
		return fmt.Errorf("%w: page %d names another, or ends after the file", errBolt, id)
	}

	page = page[:length]
	switch byteOrder.Uint16(page[8:]) {
	case boltLeaf:
		return r.walkLeaf(page, visit)
	case boltBranch:
		count := int(byteOrder.Uint16(page[10:]))
		if boltHeaderSize+count*boltElementSize > len(page) {
			return fmt.Errorf("%w: branch %d", errBolt, id)
		}

		for i := range count {
			if err := r.walkTree(byteOrder.Uint64(page[boltHeaderSize+i*boltElementSize+8:]), visit); err != nil {
				return err
			}
		}

		return nil
	}

	return fmt.Errorf("%w: the kind of page %d", errBolt, id)
}

func (r boltReader) walkLeaf(page []byte, visit func(flags uint32, key, value []byte) error) error {
	if len(page) < boltHeaderSize {
		return fmt.Errorf("%w: a bucket of %d bytes", errBolt, len(page))
	}

	count := int(byteOrder.Uint16(page[10:]))
	if boltHeaderSize+count*boltElementSize > len(page) {
		return fmt.Errorf("%w: a leaf of %d keys", errBolt, count)
	}

	for i := range count {
		e := page[boltHeaderSize+i*boltElementSize:]
		offset := uint64(byteOrder.Uint32(e[4:]))
		keyLen := uint64(byteOrder.Uint32(e[8:]))
		valueLen := uint64(byteOrder.Uint32(e[12:]))
		if offset+keyLen+valueLen > uint64(len(e)) {
			return fmt.Errorf("%w: key %d of a leaf", errBolt, i)
		}
		if err := visit(byteOrder.Uint32(e), e[offset:][:keyLen], e[offset+keyLen:][:valueLen]); err != nil {
			return err
		}
	}

	return nil
}
