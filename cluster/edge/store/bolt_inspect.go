//go:build !js

package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
	"syscall"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// Open calls inspect before it opens the file for writing. inspect walks all pages that are in use, and the list of free ones.

// Some damage makes bbolt do what no recover undoes: it follows pages in a circle, allocates by a count that is
// wrong, writes over a page that is in use, or silently goes back to the state before the last write.
// So the structure is checked first. The form is bbolt's version 2, with these sizes in bytes:
//
//	page header     8 number  2 kind  2 count of elements  4 count of overflow pages
//	meta            16 magic, version, page size and flags  8 root page  8 sequence  8 page of the free list
//	                8 count of pages  8 transaction  8 checksum
//	branch element  4 offset of the key  4 size of the key  8 page of the child
//	leaf element    4 flags  4 offset of the key  4 size of the key  4 size of the value, which follows the key
//
// Pages 0 and 1 have a meta behind their headers. An offset counts from the start of its element.
const (
	pageHeader  = 16 // number, kind, count of elements, count of further pages
	pageElement = 16
	metaSize    = 64 // the last 8 are its checksum

	branchPage   = 0x01
	leafPage     = 0x02
	freelistPage = 0x10
)

var native = binary.NativeEndian

// inspect checks the structure of the file, under a lock that keeps writers out.
func inspect(dir, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	return guard(dir, func() error {
		db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: lockWait})
		if err == nil {
			defer db.Close()
			err = inspectPages(f, int64(db.Info().PageSize))
		}

		_, system := errors.AsType[syscall.Errno](err)
		// A held lock, a missing permission and other errors of the system say nothing about the file. All else is damage.
		if err == nil || errors.Is(err, bolterrors.ErrTimeout) || errors.Is(err, fs.ErrPermission) || system && !errors.Is(err, syscall.EBADF) {
			return err
		}

		return &DamagedError{dir, err} // bbolt tries to write to an empty file: EBADF
	})
}

// pages reads the pages of a bbolt file. Offsets within a page are not checked: a wrong one panics, and guard catches that.
type pages struct {
	file io.ReaderAt
	size int64  // of a page
	seen []bool // by page number
}

// inspectPages checks both meta pages, and then the tree and the free list of the one with the newer transaction.
func inspectPages(f *os.File, size int64) error {
	// Both meta pages are whole after a crash: bbolt writes one at a time, and each lies within a sector.
	var newest []byte
	for i := range int64(2) {
		meta := make([]byte, metaSize)
		if _, err := f.ReadAt(meta, i*size+pageHeader); err != nil {
			return err
		}

		sum := fnv.New64a()
		_, _ = sum.Write(meta[:metaSize-8])
		if sum.Sum64() != native.Uint64(meta[metaSize-8:]) {
			return fmt.Errorf("page %d does not match its checksum", i)
		}

		if newest == nil || native.Uint64(meta[48:]) > native.Uint64(newest[48:]) {
			newest = meta
		}
	}

	root := native.Uint64(newest[16:])
	freelist := native.Uint64(newest[32:])
	count := native.Uint64(newest[40:])
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if count > uint64(info.Size()/size) {
		return errors.New("the end of the file is missing")
	}

	p := pages{f, size, make([]bool, count)}
	if _, err := p.tree(root); err != nil {
		return err
	}

	return p.free(freelist)
}

// claim notes that a page is in use or free. It fails if the page was claimed before, or is out of range.
func (p pages) claim(id uint64) error {
	if id < 2 || id >= uint64(len(p.seen)) || p.seen[id] {
		return fmt.Errorf("page %d is out of range or used twice", id)
	}
	p.seen[id] = true
	return nil
}

// read claims and returns a page with its overflow pages. count is the number of its elements.
func (p pages) read(id uint64) (page []byte, kind uint16, count int, err error) {
	if err := p.claim(id); err != nil {
		return nil, 0, 0, err
	}

	page = make([]byte, p.size)
	if _, err := p.file.ReadAt(page, int64(id)*p.size); err != nil {
		return nil, 0, 0, err
	}
	if native.Uint64(page) != id {
		return nil, 0, 0, fmt.Errorf("page %d has another number", id)
	}

	if further := native.Uint32(page[12:]); further > 0 {
		for i := range uint64(further) {
			if err := p.claim(id + 1 + i); err != nil {
				return nil, 0, 0, err
			}
		}

		page = make([]byte, (int64(further)+1)*p.size)
		_, err = p.file.ReadAt(page, int64(id)*p.size)
	}

	return page, native.Uint16(page[8:]), int(native.Uint16(page[10:])), err
}

// tree checks a page and all below it, and returns its first key.
func (p pages) tree(id uint64) (first string, err error) {
	page, kind, count, err := p.read(id)
	if err != nil {
		return "", err
	}
	if kind == leafPage {
		return p.leaf(page, count)
	}
	if kind != branchPage || count == 0 {
		return "", fmt.Errorf("page %d is no part of a tree", id)
	}

	for i := count - 1; i >= 0; i-- {
		element := page[pageHeader+i*pageElement:]
		first, err = p.tree(native.Uint64(element[8:]))
		if err != nil {
			return "", err
		}
		if first != string(element[native.Uint32(element):][:native.Uint32(element[4:])]) {
			return "", fmt.Errorf("page %d has a wrong key", id)
		}
	}

	return first, nil
}

// leaf checks the buckets that a leaf page holds, and returns its first key.
func (p pages) leaf(page []byte, count int) (first string, err error) {
	for i := 0; i < count && err == nil; i++ {
		element := page[pageHeader+i*pageElement:]
		data := element[native.Uint32(element[4:]):]
		keySize := native.Uint32(element[8:])
		value := data[keySize:][:native.Uint32(element[12:])]

		if i == 0 {
			first = string(data[:keySize])
		}

		if native.Uint32(element)&1 == 0 { // not a bucket
			continue
		}

		// A bucket's value is its root page and its sequence. A small bucket has no root page: its leaf follows.
		if root := native.Uint64(value); root != 0 {
			_, err = p.tree(root)
		} else if inline := value[16:len(value):len(value)]; native.Uint16(inline[8:]) == leafPage {
			_, err = p.leaf(inline, int(native.Uint16(inline[10:])))
		} else {
			err = errors.New("a bucket has no leaf")
		}
	}

	return first, err
}

// free claims all pages in the free list that page id holds.
func (p pages) free(id uint64) error {
	page, kind, short, err := p.read(id)
	if err != nil {
		return err
	}
	if kind != freelistPage {
		return fmt.Errorf("page %d is no list of free pages", id)
	}

	ids := page[pageHeader:]
	count := uint64(short)
	if count == 0xFFFF { // the count does not fit into the header, and precedes the ids
		ids, count = ids[8:], native.Uint64(ids)
	}

	for i := range count {
		if err := p.claim(native.Uint64(ids[8*i:])); err != nil {
			return err
		}
	}

	return nil
}
