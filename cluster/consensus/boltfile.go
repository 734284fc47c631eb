package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
)

// This file reads and writes the file format of the bolt database, for metaStore (metastore.go). The log keeps its term, its
// vote and the list of its files in such a file, because the first release looks for them there.
//
// The bolt library is not used, because it trusts what it maps: one flipped byte makes it panic in a goroutine of its own,
// fall back to the previous state, or return another vote. Here every bound is checked, and the file is always written
// whole.
//
// The format is bolt's version 2: pages with a header of 16 bytes. Each of the first two pages holds a checksummed record
// that points to the root page. The record with the greater change number is the current one.

// buckets are the contents of a bolt file, by the names of bucket and key.
type buckets map[string]map[string][]byte

const (
	boltPage    = 4096
	boltMagic   = 0xED0CDAED
	boltVersion = 2

	boltBranch   = 0x01
	boltLeaf     = 0x02
	boltMeta     = 0x04
	boltFreelist = 0x10

	boltHeader  = 16 // of a page
	boltElement = 16 // of each key of a page
	boltRoot    = 16 // of a bucket's value: the page of its keys, and a sequence
	boltRecord  = 64 // the checksummed record, its sum in the last 8
)

var order = binary.LittleEndian // of every machine that Go's bolt files come from in practice

// encodeBolt returns a file with these contents. Bolt numbers changes; change is at least 1.
func encodeBolt(contents buckets, change uint64) []byte {
	names := slices.Sorted(maps.Keys(contents))
	file := make([]byte, 4*boltPage) // two records, the list of free pages, the list of buckets
	roots := map[string][]byte{}
	for _, name := range names {
		value := make([]byte, boltRoot)
		order.PutUint64(value, uint64(len(file)/boltPage))
		roots[name] = value
		file = append(file, boltPages(uint64(len(file)/boltPage), contents[name], 0)...)
	}

	boltPageHeader(file[2*boltPage:], 2, boltFreelist, 0, 0)
	copy(file[3*boltPage:], boltPages(3, roots, 1))

	for i := range uint64(2) {
		page := file[i*boltPage:]
		boltPageHeader(page, i, boltMeta, 0, 0)
		record := page[boltHeader:][:boltRecord]
		order.PutUint32(record, boltMagic)
		order.PutUint32(record[4:], boltVersion)
		order.PutUint32(record[8:], boltPage)
		order.PutUint64(record[16:], 3) // the buckets
		order.PutUint64(record[32:], 2) // the free pages
		order.PutUint64(record[40:], uint64(len(file)/boltPage))
		own := change
		if change%2 != i { // the record before
			own--
		}

		order.PutUint64(record[48:], own)
		order.PutUint64(record[56:], boltSum(record))
	}

	return file
}

func boltSum(record []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(record[:boltRecord-8])
	return h.Sum64()
}

func boltPageHeader(page []byte, id uint64, kind, count uint16, overflow uint32) {
	order.PutUint64(page, id)
	order.PutUint16(page[8:], kind)
	order.PutUint16(page[10:], count)
	order.PutUint32(page[12:], overflow)
}

// boltPages returns a leaf with these keys, on as many pages as that takes.
func boltPages(id uint64, values map[string][]byte, flags uint32) []byte {
	keys := slices.Sorted(maps.Keys(values))
	page := make([]byte, boltHeader+len(keys)*boltElement)
	for i, key := range keys {
		at := boltHeader + i*boltElement
		order.PutUint32(page[at:], flags)
		order.PutUint32(page[at+4:], uint32(len(page)-at))
		order.PutUint32(page[at+8:], uint32(len(key)))
		order.PutUint32(page[at+12:], uint32(len(values[key])))
		page = append(append(page, key...), values[key]...)
	}

	pages := (len(page) + boltPage - 1) / boltPage
	boltPageHeader(page, id, boltLeaf, uint16(len(keys)), uint32(pages-1))
	return append(page, make([]byte, pages*boltPage-len(page))...)
}

var errBolt = errors.New("not the structure of a bolt file")

// decodeBolt returns the contents of a file that bolt or encodeBolt wrote, and the number of its last change.
func decodeBolt(file []byte) (buckets, uint64, error) {
	if len(file) < boltHeader+boltRecord {
		return nil, 0, fmt.Errorf("%w: %d bytes", errBolt, len(file))
	}

	// Both records are whole in every file that bolt has written to: it writes one at a time, within a sector. The
	// older alone would be an older state.
	size := uint64(order.Uint32(file[boltHeader+8:]))
	if size < 512 || size > 1<<16 || uint64(len(file)) < 2*size {
		return nil, 0, fmt.Errorf("%w: pages of %d bytes", errBolt, size)
	}

	r := boltReader{file: file, page: size, seen: map[uint64]bool{}}
	var root, change uint64
	for i := range uint64(2) {
		record := file[i*size+boltHeader:][:boltRecord]
		if order.Uint32(record) != boltMagic || order.Uint32(record[4:]) != boltVersion || order.Uint64(record[56:]) != boltSum(record) {
			return nil, 0, fmt.Errorf("%w: the checksum of record %d", errBolt, i)
		}

		if n := order.Uint64(record[48:]); n >= change {
			root = order.Uint64(record[16:])
			change = n
		}
	}

	out := buckets{}
	err := r.tree(root, func(flags uint32, key, value []byte) error {
		if flags&1 == 0 || len(value) < boltRoot {
			return fmt.Errorf("%w: bucket %q", errBolt, key)
		}

		keys := map[string][]byte{}
		out[string(key)] = keys

		take := func(flags uint32, key, value []byte) error {
			if flags != 0 {
				return fmt.Errorf("%w: key %q", errBolt, key)
			}
			keys[string(key)] = slices.Clone(value)
			return nil
		}

		if at := order.Uint64(value); at != 0 {
			return r.tree(at, take)
		}

		return r.leaf(value[boltRoot:], take) // a small bucket is in its value
	})

	return out, change, err
}

type boltReader struct {
	file []byte
	page uint64
	seen map[uint64]bool // a page belongs to one tree, and once
}

// tree calls each for every key of the B+tree whose root is the page id.
func (r boltReader) tree(id uint64, each func(flags uint32, key, value []byte) error) error {
	if id < 2 || id >= uint64(len(r.file))/r.page || r.seen[id] {
		return fmt.Errorf("%w: page %d", errBolt, id)
	}

	r.seen[id] = true
	page := r.file[id*r.page:]
	length := (uint64(order.Uint32(page[12:])) + 1) * r.page
	if order.Uint64(page) != id || length > uint64(len(page)) {
		return fmt.Errorf("%w: page %d names another, or ends after the file", errBolt, id)
	}

	page = page[:length]
	switch order.Uint16(page[8:]) {
	case boltLeaf:
		return r.leaf(page, each)
	case boltBranch:
		count := int(order.Uint16(page[10:]))
		if boltHeader+count*boltElement > len(page) {
			return fmt.Errorf("%w: branch %d", errBolt, id)
		}

		for i := range count {
			if err := r.tree(order.Uint64(page[boltHeader+i*boltElement+8:]), each); err != nil {
				return err
			}
		}

		return nil
	}

	return fmt.Errorf("%w: the kind of page %d", errBolt, id)
}

func (r boltReader) leaf(page []byte, each func(flags uint32, key, value []byte) error) error {
	if len(page) < boltHeader {
		return fmt.Errorf("%w: a bucket of %d bytes", errBolt, len(page))
	}

	count := int(order.Uint16(page[10:]))
	if boltHeader+count*boltElement > len(page) {
		return fmt.Errorf("%w: a leaf of %d keys", errBolt, count)
	}

	for i := range count {
		e := page[boltHeader+i*boltElement:]
		at := uint64(order.Uint32(e[4:]))
		key := uint64(order.Uint32(e[8:]))
		value := uint64(order.Uint32(e[12:]))
		if at+key+value > uint64(len(e)) {
			return fmt.Errorf("%w: key %d of a leaf", errBolt, i)
		}
		if err := each(order.Uint32(e), e[at:][:key], e[at+key:][:value]); err != nil {
			return err
		}
	}

	return nil
}
