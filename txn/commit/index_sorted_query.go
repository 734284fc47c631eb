package commit

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// This file reads the sorted secondary indexes of index_sorted.go in pages. Exported names call them lists. ListQuery and
// ListPage are also sent between silos, and Merge combines the pages of several indexes or ledgers.

// ListQuery asks for a page of some indexes of the states of one kind and number. See [Lister].
//
//pb:options append=*Append decode=DecodeListQuery
type ListQuery struct {
	Kind  string   `pb:"1"`
	State uint32   `pb:"2"`
	Lists []string `pb:"3"`
	// Order and Key are the position at which the page begins.
	Order int64  `pb:"4,zigzag"`
	Key   string `pb:"5"`
	Size  int    `pb:"6,max=math.MaxInt32"` // the maximum number of states on the page
}

// ListPage answers a [ListQuery], as of one moment.
//
//pb:options append=*Append decode=DecodeListPage
type ListPage struct {
	Lengths []ListLength `pb:"1"` // of all non-empty indexes of the kind and number
	States  []Listed     `pb:"2"` // in order
	More    bool         `pb:"3"`
}

// ListLength is the number of entries in an index.
type ListLength struct {
	List   string `pb:"1"`
	Length int64  `pb:"2,zigzag"`
}

// Listed is the index entry ([Mark]) of the grain with that key.
type Listed struct {
	Order int64  `pb:"1,zigzag"`
	Key   string `pb:"2"`
	Brief string `pb:"3"`
}

func (a Listed) compare(b Listed) int {
	return cmp.Or(cmp.Compare(a.Order, b.Order), cmp.Compare(a.Key, b.Key))
}

// After sets q to ask for the states that follow s.
func (q *ListQuery) After(s Listed) {
	q.Order = s.Order
	q.Key = s.Key + "\x00"
}

// Merge adds the states of another answer to the same query, and keeps the first size states. If either page has More, the result
// ends no later than that page's last state, because states that follow it may be missing.
func (p *ListPage) Merge(o ListPage, size int) {
	all := slices.Concat(p.States, o.States)
	slices.SortFunc(all, Listed.compare)

	for _, part := range []*ListPage{p, &o} {
		if n := len(part.States); part.More && n > 0 {
			last, _ := slices.BinarySearchFunc(all, part.States[n-1], Listed.compare)
			size = min(size, last+1)
		}
	}

	p.States = all[:min(size, len(all))]
	p.More = p.More || o.More || len(all) > size
}

// Fit keeps the first state, and as many more as fit into an encoded page of maxBytes.
func (p *ListPage) Fit(maxBytes int) {
	const overhead = 32
	for _, l := range p.Lengths {
		maxBytes -= len(l.List) + overhead
	}

	for i, s := range p.States {
		maxBytes -= len(s.Key) + len(s.Brief) + overhead
		if maxBytes < 0 && i > 0 {
			p.States = p.States[:i]
			p.More = true
			return
		}
	}
}

// List reads a page from this replica, without blocking Apply. An error comes from the ledger's store.
func (l *Ledger) List(q ListQuery) (page ListPage, _ error) {
	stateType := stateTypeOf(q.Kind, q.State)
	isRequested := make(map[string]bool, len(q.Lists))
	for _, index := range q.Lists {
		isRequested[index] = true
	}

	var indexes []string
	l.mu.RLock()
	for index, length := range l.states.indexes.lengths[stateType] {
		page.Lengths = append(page.Lengths, ListLength{index, int64(length)})
		if isRequested[index] {
			indexes = append(indexes, index)
		}
	}

	if len(indexes) == 0 || q.Size == 0 {
		defer l.mu.RUnlock()
		return page, l.states.err()
	}

	rows := l.states.indexes.rows.CaptureRows()
	l.mu.RUnlock()
	defer rows.Release()

	hasMore := false

	// Each index is scanned from the requested position, and merged into the page. The key of a row consists of the prefix, the
	// order in 8 bytes with its sign bit flipped, and the grain's key. A scan ends when it has filled a page, or when the merged
	// page is already full and the scan passes its last state.
	for _, index := range indexes {
		prefix := indexEntryRow + indexKey(stateType, index)
		var indexPage ListPage
		err := rows.Scan(prefix, positionKey(q.Order, q.Key), func(key, summary string) bool {
			position := key[len(prefix):]
			next := Listed{int64(binary.BigEndian.Uint64([]byte(position[:8])) ^ 1<<63), position[8:], summary}
			if len(indexPage.States) == q.Size || len(page.States) == q.Size && next.compare(page.States[q.Size-1]) > 0 {
				hasMore = true
				return false
			}

			indexPage.States = append(indexPage.States, next)
			return true
		})
		if err != nil {
			return ListPage{}, err
		}

		if len(indexPage.States) > 0 {
			page.Merge(indexPage, q.Size)
		}
	}

	page.More = page.More || hasMore
	return page, nil
}
