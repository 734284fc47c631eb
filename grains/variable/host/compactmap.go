package host

import (
	"encoding/binary"
	"slices"
	"strings"
)

// compactMap is a sorted map from names to a few bytes each. The table keeps the stubs of unloaded variables in it. Its
// records lie side by side in sorted pages, so it takes little more memory than their bytes: a Go map would take three times
// as much. It is made for records of less than a hundred bytes, and has no lock.
type compactMap struct {
	pages [][]byte // records, see appendRecord
}

// pageBytes is the size at which a page is divided.
const pageBytes = 2 << 10

// appendRecord appends a name and a value, each after its length.
func appendRecord(b []byte, name string, value []byte) []byte {
	b = append(binary.AppendUvarint(b, uint64(len(name))), name...)
	return append(binary.AppendUvarint(b, uint64(len(value))), value...)
}

// record returns the first record of a page, and its size.
func record(page []byte) (name, value []byte, size int) {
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
func (s *compactMap) find(name string) (page, at int, value []byte, size int) {
	page, found := slices.BinarySearchFunc(s.pages, name, func(p []byte, name string) int {
		first, _, _ := record(p)
		return strings.Compare(string(first), name)
	})
	if !found {
		page = max(0, page-1)
	}
	if len(s.pages) == 0 {
		return 0, 0, nil, 0
	}
	for p := s.pages[page]; at < len(p); {
		has, value, size := record(p[at:])
		if string(has) >= name {
			if string(has) == name {
				return page, at, value, size
			}
			break
		}
		at += size
	}
	return page, at, nil, 0
}

// get returns the value of a name. It is valid until the map is changed.
func (s *compactMap) get(name string) (value []byte, ok bool) {
	_, _, value, size := s.find(name)
	return value, size > 0
}

// put gives a name a value.
func (s *compactMap) put(name string, value []byte) {
	page, at, _, size := s.find(name)
	if len(s.pages) == 0 {
		s.pages = append(s.pages, nil)
	}
	p := slices.Replace(s.pages[page], at, at+size, appendRecord(nil, name, value)...)
	s.pages[page] = p
	if len(p) <= pageBytes {
		return
	}
	half := 0
	for half < len(p)/2 {
		_, _, size := record(p[half:])
		half += size
	}
	if half < len(p) {
		s.pages[page] = slices.Clone(p[:half])
		s.pages = slices.Insert(s.pages, page+1, slices.Clone(p[half:]))
	}
}

// drop removes a name.
func (s *compactMap) drop(name string) {
	page, at, _, size := s.find(name)
	if size == 0 {
		return
	}
	if s.pages[page] = slices.Delete(s.pages[page], at, at+size); len(s.pages[page]) == 0 {
		s.pages = slices.Delete(s.pages, page, page+1)
	}
}

// each calls f with the names from one on, in their order, until it returns false. What it is given is valid during the
// call.
func (s *compactMap) each(from string, f func(name, value []byte) bool) {
	page, at, _, _ := s.find(from)
	for ; page < len(s.pages); page, at = page+1, 0 {
		for p := s.pages[page]; at < len(p); {
			name, value, size := record(p[at:])
			if !f(name, value) {
				return
			}
			at += size
		}
	}
}
