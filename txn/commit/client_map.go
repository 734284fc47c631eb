package commit

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"
)

// clients is a compact map from client number to client, used by outcomes. Most client processes stop without sending an [End],
// and their entries remain for a long time, so each is packed into about ten bytes. The zero value is ready for use.
type clients struct {
	pages map[uint64]clientPage // keyed by number / clientsPerPage; no page is empty
	n     int
	// cache holds the most recently stored clients in unpacked form. It is indexed by the client number modulo 16.
	cache [16]struct {
		client
		number uint64
		known  bool
	}
}

const clientsPerPage = 64

// clientPage holds client records sorted by number. A record consists of one byte for the number modulo clientsPerPage, one byte
// for the record's size, the client's counters as varints, and the client's owner if it differs from the page's owner.
type clientPage struct {
	owner   Owner
	records []byte
}

// find returns the start and end offsets of the record of client n. If there is no such record, both are the offset at which it
// would be inserted.
func (p clientPage) find(n uint64) (start, end int) {
	remainder := byte(n % clientsPerPage)
	for start < len(p.records) && p.records[start] < remainder {
		start += int(p.records[start+1])
	}

	if start < len(p.records) && p.records[start] == remainder {
		return start, start + int(p.records[start+1])
	}

	return start, start
}

func (s *clients) get(n uint64) (c client, ok bool) {
	if cached := &s.cache[n%uint64(len(s.cache))]; cached.known && cached.number == n {
		return cached.client, true
	}

	p := s.pages[n/clientsPerPage]
	start, end := p.find(n)
	if start == end {
		return c, false
	}

	b := p.records[start+2 : end]
	next := func() uint64 {
		v, size := binary.Uvarint(b)
		b = b[size:]
		return v
	}

	c = client{
		horizon:       next(),
		highest:       next(),
		lowest:        next(),
		firstReplySeq: next(),
		touched:       next(),
		records:       int(next()),
		bytes:         int(next()),
		owner:         p.owner,
	}
	copy(c.owner[:], b)
	return c, true
}

func (s *clients) put(n uint64, c client) {
	if s.pages == nil {
		s.pages = map[uint64]clientPage{}
	}

	p, known := s.pages[n/clientsPerPage]
	if !known {
		p.owner = c.owner
	}
	if c.records == 0 && c.highest == c.horizon {
		c.lowest, c.firstReplySeq = 0, 0 // meaningless without outcomes, and a restore would also leave them 0
	}

	cached := &s.cache[n%uint64(len(s.cache))]
	cached.client = c
	cached.number = n
	cached.known = true

	record := make([]byte, 2, 2+7*binary.MaxVarintLen64+len(c.owner))
	for _, v := range [...]uint64{c.horizon, c.highest, c.lowest, c.firstReplySeq, c.touched, uint64(c.records), uint64(c.bytes)} {
		record = binary.AppendUvarint(record, v)
	}

	if c.owner != p.owner {
		record = append(record, c.owner[:]...)
	}

	record[0], record[1] = byte(n%clientsPerPage), byte(len(record))
	start, end := p.find(n)
	if start == end {
		s.n++
	}

	if end-start == len(record) {
		copy(p.records[start:], record)
		return
	}

	p.records = slices.Replace(p.records, start, end, record...)
	s.pages[n/clientsPerPage] = p
}

func (s *clients) remove(n uint64) {
	p := s.pages[n/clientsPerPage]
	start, end := p.find(n)
	if start == end {
		return
	}

	s.n--
	s.cache[n%uint64(len(s.cache))].known = false
	p.records = slices.Concat(p.records[:start], p.records[end:])
	if len(p.records) == 0 {
		delete(s.pages, n/clientsPerPage)
		return
	}

	s.pages[n/clientsPerPage] = p
}

func (s *clients) len() int { return s.n }

func (s *clients) clone() clients {
	pages := make(map[uint64]clientPage, len(s.pages))
	for i, p := range s.pages {
		pages[i] = clientPage{p.owner, slices.Clone(p.records)}
	}
	return clients{pages: pages, n: s.n}
}

// numbers yields the numbers of all clients, in ascending order.
func (s *clients) numbers() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for _, i := range slices.Sorted(maps.Keys(s.pages)) {
			for b := s.pages[i].records; len(b) > 0; b = b[b[1]:] {
				if !yield(i*clientsPerPage + uint64(b[0])) {
					return
				}
			}
		}
	}
}
