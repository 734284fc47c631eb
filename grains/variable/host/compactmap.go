package host

import (
	"encoding/binary"
	"slices"
	"strings"
)

// compactMap is a sorted map from names to values of a few bytes. The host uses it for the summaries (stubs) of variables that were
// evicted from memory. Its records are stored contiguously in sorted pages, so it needs little more memory than their bytes, whereas a
// Go map would need three times as much. It is designed for records of less than a hundred bytes, and has no lock.
type compactMap struct {
	pages [][]byte // records, see appendRecord
}

// pageBytes is the size at which a page is split.
const pageBytes = 2 << 10

// appendRecord appends a name and a value, each prefixed with its length.
func appendRecord(b []byte, name string, value []byte) []byte {
	b = append(binary.AppendUvarint(b, uint64(len(name))), name...)
	return append(binary.AppendUvarint(b, uint64(len(value))), value...)
}

// firstRecord decodes the first record of a page, and its size.
func firstRecord(page []byte) (name, value []byte, size int) {
	field := func() []byte {
		n, used := binary.Uvarint(page[size:])
		size += used + int(n)
		return page[size-int(n) : size]
	}

	name = field()
	return name, field(), size
}

// find returns the page where a name belongs, and the offset, value and size of its record there. The size is 0 if there is no
// such record.
func (s *compactMap) find(name string) (page, offset int, value []byte, size int) {
	page, found := slices.BinarySearchFunc(s.pages, name, func(p []byte, name string) int {
		first, _, _ := firstRecord(p)
		return strings.Compare(string(first), name)
	})
	if !found {
		page = max(0, page-1)
	}

	if len(s.pages) == 0 {
		return 0, 0, nil, 0
	}

	for p := s.pages[page]; offset < len(p); {
		recordName, value, size := firstRecord(p[offset:])
		if string(recordName) >= name {
			if string(recordName) == name {
				return page, offset, value, size
			}
			break
		}

		offset += size
	}

	return page, offset, nil, 0
}

// get returns the value of a name. It is valid until the map is changed.
func (s *compactMap) get(name string) (value []byte, ok bool) {
	_, _, value, size := s.find(name)
	return value, size > 0
}

// put sets the value of a name.
func (s *compactMap) put(name string, value []byte) {
	page, offset, _, size := s.find(name)
	if len(s.pages) == 0 {
		s.pages = append(s.pages, nil)
	}

	p := slices.Replace(s.pages[page], offset, offset+size, appendRecord(nil, name, value)...)
	s.pages[page] = p
	if len(p) <= pageBytes {
		return
	}

	half := 0
	for half < len(p)/2 {
		_, _, size := firstRecord(p[half:])
		half += size
	}

	if half < len(p) {
		s.pages[page] = slices.Clone(p[:half])
		s.pages = slices.Insert(s.pages, page+1, slices.Clone(p[half:]))
	}
}

// drop removes a name.
func (s *compactMap) drop(name string) {
	page, offset, _, size := s.find(name)
	if size == 0 {
		return
	}

	s.pages[page] = slices.Delete(s.pages[page], offset, offset+size)
	if len(s.pages[page]) == 0 {
		s.pages = slices.Delete(s.pages, page, page+1)
	}
}

// each calls f with the records in order, starting at the name from, until f returns false. The arguments of f are valid only
// during the call.
func (s *compactMap) each(from string, f func(name, value []byte) bool) {
	page, offset, _, _ := s.find(from)
	for ; page < len(s.pages); page, offset = page+1, 0 {
		for p := s.pages[page]; offset < len(p); {
			name, value, size := firstRecord(p[offset:])
			if !f(name, value) {
				return
			}
			offset += size
		}
	}
}
