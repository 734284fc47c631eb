package eval

import (
	"cmp"
	"iter"
	"slices"
	"sort"
	"strings"
)

// match is a row that has passed the filter.
type match struct {
	key string
	// tieBreakKey orders rows whose keys are equal. It is the row, or "" where such rows count as one.
	tieBreakKey string
	row         string
	weight      int64
}

// compare orders two matches. A search passes the match that it looks for as other.
func (s *sortedMatches) compare(m, other *match) int {
	if s.declared != nil {
		order, err := s.declared.compare(m.key, other.key)
		s.failure = cmp.Or(s.failure, err)
		return order
	}

	if order := strings.Compare(m.key, other.key); order != 0 {
		return order
	}

	return strings.Compare(m.tieBreakKey, other.tieBreakKey)
}

// blockSize bounds the number of matches in a block, which is one slice of sortedMatches.blocks. An insertion or a removal moves
// half a block in memory, on average.
const blockSize = 256

// sortedMatches keeps matches in order, in blocks that are never empty. A generic tree would make each WebAssembly bundle with
// queries much larger.
type sortedMatches struct {
	blocks [][]*match
	len    int

	declared *declaredOrder // nil if keys compare by their bytes
	failure  error          // the first error of the declared order
}

// position locates a match. The end position is after the last match of the last block.
type position struct{ block, index int }

// search returns the position of the first match that is not before m. found is that match if it equals m, and else nil.
func (s *sortedMatches) search(m *match) (pos position, found *match) {
	if s.len == 0 {
		return pos, nil
	}

	pos.block = sort.Search(len(s.blocks)-1, func(i int) bool { return s.compare(s.blocks[i][len(s.blocks[i])-1], m) >= 0 })
	block := s.blocks[pos.block]
	pos.index = sort.Search(len(block), func(i int) bool { return s.compare(block[i], m) >= 0 })
	if pos.index < len(block) && block[pos.index].key == m.key && block[pos.index].tieBreakKey == m.tieBreakKey {
		found = block[pos.index]
	}

	return pos, found
}

func (s *sortedMatches) insert(pos position, m *match) {
	s.len++
	if s.len == 1 {
		s.blocks = [][]*match{nil}
	}

	block := slices.Insert(s.blocks[pos.block], pos.index, m)
	s.blocks[pos.block] = block
	if len(block) > blockSize {
		s.blocks[pos.block] = slices.Clone(block[:blockSize/2])
		s.blocks = slices.Insert(s.blocks, pos.block+1, slices.Clone(block[blockSize/2:]))
	}
}

func (s *sortedMatches) remove(pos position) {
	s.len--
	block := slices.Delete(s.blocks[pos.block], pos.index, pos.index+1)
	s.blocks[pos.block] = block

	switch {
	case len(block) == 0:
		s.blocks = slices.Delete(s.blocks, pos.block, pos.block+1)
	case len(block) < cap(block)/4:
		s.blocks[pos.block] = slices.Clone(block)
	}
}

// from yields the matches from a position on.
func (s *sortedMatches) from(pos position) iter.Seq[*match] {
	return func(yield func(*match) bool) {
		for ; pos.block < len(s.blocks); pos = (position{block: pos.block + 1}) {
			for _, m := range s.blocks[pos.block][pos.index:] {
				if !yield(m) {
					return
				}
			}
		}
	}
}
