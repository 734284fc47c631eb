package eval

import (
	"cmp"
	"iter"
	"slices"
	"sort"
	"strings"
)

// match is a row that the filter has passed.
type match struct {
	key string
	// tie orders rows whose keys are equal. It is the row, or "" where such rows count as one.
	tie    string
	row    string
	weight int64
}

// compare orders two matches. A search passes the match that it looks for as other.
func (s *sorted) compare(m, other *match) int {
	if s.declared != nil {
		order, err := s.declared.compare(m.key, other.key)
		s.failure = cmp.Or(s.failure, err)
		return order
	}

	if order := strings.Compare(m.key, other.key); order != 0 {
		return order
	}

	return strings.Compare(m.tie, other.tie)
}

// blockSize bounds a block. A change moves half a block in memory.
const blockSize = 256

// sorted keeps matches in order, in blocks that are never empty. A generic tree would make each page with queries much larger.
type sorted struct {
	blocks [][]*match
	len    int

	declared *declaredOrder // nil if keys compare by their bytes
	failure  error          // the first one of the declared order
}

// position is that of a match. The end is behind the last match of the last block.
type position struct{ block, index int }

// search returns the position of the first match that is not before m. found is that match if it equals m, and else nil.
func (s *sorted) search(m *match) (at position, found *match) {
	if s.len == 0 {
		return at, nil
	}

	at.block = sort.Search(len(s.blocks)-1, func(i int) bool { return s.compare(s.blocks[i][len(s.blocks[i])-1], m) >= 0 })
	block := s.blocks[at.block]
	at.index = sort.Search(len(block), func(i int) bool { return s.compare(block[i], m) >= 0 })
	if at.index < len(block) && block[at.index].key == m.key && block[at.index].tie == m.tie {
		found = block[at.index]
	}

	return at, found
}

func (s *sorted) insert(at position, m *match) {
	s.len++
	if s.len == 1 {
		s.blocks = [][]*match{nil}
	}

	block := slices.Insert(s.blocks[at.block], at.index, m)
	s.blocks[at.block] = block
	if len(block) > blockSize {
		s.blocks[at.block] = slices.Clone(block[:blockSize/2])
		s.blocks = slices.Insert(s.blocks, at.block+1, slices.Clone(block[blockSize/2:]))
	}
}

func (s *sorted) remove(at position) {
	s.len--
	block := slices.Delete(s.blocks[at.block], at.index, at.index+1)
	s.blocks[at.block] = block

	switch {
	case len(block) == 0:
		s.blocks = slices.Delete(s.blocks, at.block, at.block+1)
	case len(block) < cap(block)/4:
		s.blocks[at.block] = slices.Clone(block)
	}
}

// from yields the matches from a position on.
func (s *sorted) from(at position) iter.Seq[*match] {
	return func(yield func(*match) bool) {
		for ; at.block < len(s.blocks); at = (position{block: at.block + 1}) {
			for _, m := range s.blocks[at.block][at.index:] {
				if !yield(m) {
					return
				}
			}
		}
	}
}
