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

// Open calls inspect before it opens the file for writing. A page here is a fixed-size block of the bbolt file. inspect walks all
// pages that are in use, and the list of free pages.

// Some kinds of damage make bbolt do things that recover cannot undo: it follows a cycle of pages, allocates memory according to
// a wrong count, overwrites a page that is in use, or silently reverts to the state before the last write. So the structure is
// checked first. The file format is bbolt's version 2, with these sizes in bytes:
//
//	page header     8 number  2 kind  2 count of elements  4 count of overflow pages
//	meta            16 magic, version, page size and flags  8 root page  8 sequence  8 page of the free list
//	                8 count of pages  8 transaction  8 checksum
//	branch element  4 offset of the key  4 size of the key  8 page of the child
//	leaf element    4 flags  4 offset of the key  4 size of the key  4 size of the value, which follows the key
//
// Pages 0 and 1 contain a meta structure after their headers. An offset counts from the start of its element.
const (
	pageHeader  = 16 // number, kind, count of elements, count of overflow pages
	pageElement = 16
	metaSize    = 64 // the last 8 are its checksum

	branchPage   = 0x01
	leafPage     = 0x02
	freelistPage = 0x10
)

var nativeEndian = binary.NativeEndian

// inspect checks the structure of the file, under a lock that keeps writers out.
func inspect(dir, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	return catchDamage(dir, func() error {
		db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: lockWait})
		if err == nil {
			defer db.Close()
			err = inspectPages(f, int64(db.Info().PageSize))
		}

		_, isErrno := errors.AsType[syscall.Errno](err)
		// A held lock, a missing permission and other system errors say nothing about the file. Any other error means damage.
		if err == nil || errors.Is(err, bolterrors.ErrTimeout) || errors.Is(err, fs.ErrPermission) || isErrno && !errors.Is(err, syscall.EBADF) {
			return err
		}

		return &DamagedError{dir, err} // bbolt tries to write to an empty file: EBADF
	})
}

// pageChecker reads the pages of a bbolt file. Offsets within a page are not checked: a wrong offset causes a panic, which
// catchDamage recovers.
type pageChecker struct {
	file io.ReaderAt
	size int64  // the page size, in bytes
	seen []bool // by page number
}

// inspectPages checks both meta pages, and then the tree and the free list of the one with the newer transaction.
func inspectPages(f *os.File, size int64) error {
	// Both meta pages are intact after a crash: bbolt writes one at a time, and each lies within a sector.
	var newest []byte
	for i := range int64(2) {
		meta := make([]byte, metaSize)
		if _, err := f.ReadAt(meta, i*size+pageHeader); err != nil {
			return err
		}

		sum := fnv.New64a()
		_, _ = sum.Write(meta[:metaSize-8])
		if sum.Sum64() != nativeEndian.Uint64(meta[metaSize-8:]) {
			return fmt.Errorf("page %d does not match its checksum", i)
		}

		if newest == nil || nativeEndian.Uint64(meta[48:]) > nativeEndian.Uint64(newest[48:]) {
			newest = meta
		}
	}

	root := nativeEndian.Uint64(newest[16:])
	freelist := nativeEndian.Uint64(newest[32:])
	count := nativeEndian.Uint64(newest[40:])
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if count > uint64(info.Size()/size) {
		return errors.New("the end of the file is missing")
	}

	p := pageChecker{f, size, make([]bool, count)}
	if _, err := p.checkTree(root); err != nil {
		return err
	}

	return p.checkFreelist(freelist)
}

// markSeen records that a page is in use or free. It fails if the page was seen before, or is out of range.
func (p pageChecker) markSeen(id uint64) error {
	if id < 2 || id >= uint64(len(p.seen)) || p.seen[id] {
		return fmt.Errorf("page %d is out of range or used twice", id)
	}
	p.seen[id] = true
	return nil
}

// read marks a page and its overflow pages as seen, and returns them. count is the number of its elements.
func (p pageChecker) read(id uint64) (page []byte, kind uint16, count int, err error) {
	if err := p.markSeen(id); err != nil {
		return nil, 0, 0, err
	}

	page = make([]byte, p.size)
	if _, err := p.file.ReadAt(page, int64(id)*p.size); err != nil {
		return nil, 0, 0, err
	}
	if nativeEndian.Uint64(page) != id {
		return nil, 0, 0, fmt.Errorf("page %d has another number", id)
	}

	if overflow := nativeEndian.Uint32(page[12:]); overflow > 0 {
		for i := range uint64(overflow) {
			if err := p.markSeen(id + 1 + i); err != nil {
				return nil, 0, 0, err
			}
		}

		page = make([]byte, (int64(overflow)+1)*p.size)
		_, err = p.file.ReadAt(page, int64(id)*p.size)
	}

	return page, nativeEndian.Uint16(page[8:]), int(nativeEndian.Uint16(page[10:])), err
}

// checkTree checks a page and all pages below it, and returns its first key.
func (p pageChecker) checkTree(id uint64) (first string, err error) {
	page, kind, count, err := p.read(id)
	if err != nil {
		return "", err
	}
	if kind == leafPage {
		return p.checkLeaf(page, count)
	}
	if kind != branchPage || count == 0 {
		return "", fmt.Errorf("page %d is not part of a tree", id)
	}

	for i := count - 1; i >= 0; i-- {
		element := page[pageHeader+i*pageElement:]
		first, err = p.checkTree(nativeEndian.Uint64(element[8:]))
		if err != nil {
			return "", err
		}
		if first != string(element[nativeEndian.Uint32(element):][:nativeEndian.Uint32(element[4:])]) {
			return "", fmt.Errorf("page %d has a wrong key", id)
		}
	}

	return first, nil
}

// checkLeaf checks the buckets that a leaf page holds, and returns its first key.
func (p pageChecker) checkLeaf(page []byte, count int) (first string, err error) {
	for i := 0; i < count && err == nil; i++ {
		element := page[pageHeader+i*pageElement:]
		data := element[nativeEndian.Uint32(element[4:]):]
		keySize := nativeEndian.Uint32(element[8:])
		value := data[keySize:][:nativeEndian.Uint32(element[12:])]

		if i == 0 {
			first = string(data[:keySize])
		}

		if nativeEndian.Uint32(element)&1 == 0 { // not a bucket
			continue
		}

		// A bucket's value is its root page and its sequence. A small bucket has no root page: its leaf page is stored inline.
		if root := nativeEndian.Uint64(value); root != 0 {
			_, err = p.checkTree(root)
		} else if inline := value[16:len(value):len(value)]; nativeEndian.Uint16(inline[8:]) == leafPage {
			_, err = p.checkLeaf(inline, int(nativeEndian.Uint16(inline[10:])))
		} else {
			err = errors.New("a bucket has no leaf")
		}
	}

	return first, err
}

// checkFreelist marks as seen all pages in the free list, which is stored in page id.
func (p pageChecker) checkFreelist(id uint64) error {
	page, kind, headerCount, err := p.read(id)
	if err != nil {
		return err
	}
	if kind != freelistPage {
		return fmt.Errorf("page %d is not a list of free pages", id)
	}

	ids := page[pageHeader:]
	count := uint64(headerCount)
	if count == 0xFFFF { // the count does not fit into the header, and precedes the ids
		ids, count = ids[8:], nativeEndian.Uint64(ids)
	}

	for i := range count {
		if err := p.markSeen(nativeEndian.Uint64(ids[8*i:])); err != nil {
			return err
		}
	}

	return nil
}
