package commit

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"
)

// clients is a compact map from client number to client, used by outcomes. Most clients have stopped without an [End] and
// stay for long, so each is packed into about ten bytes. The zero value is ready for use.
type clients struct {
	pages map[uint64]clientPage // by number / pageClients; none is empty
	n     int
	// last is a cache of the clients that were put last, unpacked. The index is the client number modulo 16.
	last [16]struct {
		client
		number uint64
		known  bool
	}
}

const pageClients = 64

// clientPage holds clients in the order of their numbers. A record is the number's remainder and the record's size in a
// byte each, the client's counters as varints, and its owner if that is not the page's.
type clientPage struct {
	owner   Owner
	records []byte
}

// find returns where the record of client n begins and ends. If there is none, both are the offset at which it belongs.
func (p clientPage) find(n uint64) (from, to int) {
	remainder := byte(n % pageClients)
	for from < len(p.records) && p.records[from] < remainder {
		from += int(p.records[from+1])
	}

	if from < len(p.records) && p.records[from] == remainder {
		return from, from + int(p.records[from+1])
	}

	return from, from
}

func (s *clients) get(n uint64) (c client, ok bool) {
	if last := &s.last[n%uint64(len(s.last))]; last.known && last.number == n {
		return last.client, true
	}

	p := s.pages[n/pageClients]
	from, to := p.find(n)
	if from == to {
		return c, false
	}

	b := p.records[from+2 : to]
	next := func() uint64 {
		v, size := binary.Uvarint(b)
		b = b[size:]
		return v
	}

	c = client{horizon: next(), highest: next(), lowest: next(), replies: next(), touched: next(), records: int(next()), bytes: int(next()), owner: p.owner}
	copy(c.owner[:], b)
	return c, true
}

func (s *clients) put(n uint64, c client) {
	if s.pages == nil {
		s.pages = map[uint64]clientPage{}
	}

	p, known := s.pages[n/pageClients]
	if !known {
		p.owner = c.owner
	}
	if c.records == 0 && c.highest == c.horizon {
		c.lowest, c.replies = 0, 0 // they mean nothing without outcomes, and a restore would leave them 0 too
	}

	last := &s.last[n%uint64(len(s.last))]
	last.client = c
	last.number = n
	last.known = true

	record := make([]byte, 2, 2+7*binary.MaxVarintLen64+len(c.owner))
	for _, v := range [...]uint64{c.horizon, c.highest, c.lowest, c.replies, c.touched, uint64(c.records), uint64(c.bytes)} {
		record = binary.AppendUvarint(record, v)
	}

	if c.owner != p.owner {
		record = append(record, c.owner[:]...)
	}

	record[0], record[1] = byte(n%pageClients), byte(len(record))
	from, to := p.find(n)
	if from == to {
		s.n++
	}

	if to-from == len(record) {
		copy(p.records[from:], record)
		return
	}

	p.records = slices.Replace(p.records, from, to, record...)
	s.pages[n/pageClients] = p
}

func (s *clients) remove(n uint64) {
	p := s.pages[n/pageClients]
	from, to := p.find(n)
	if from == to {
		return
	}

	s.n--
	s.last[n%uint64(len(s.last))].known = false
	p.records = slices.Concat(p.records[:from], p.records[to:])
	if len(p.records) == 0 {
		delete(s.pages, n/pageClients)
		return
	}

	s.pages[n/pageClients] = p
}

func (s *clients) len() int { return s.n }

func (s *clients) clone() clients {
	pages := make(map[uint64]clientPage, len(s.pages))
	for i, p := range s.pages {
		pages[i] = clientPage{p.owner, slices.Clone(p.records)}
	}
	return clients{pages: pages, n: s.n}
}

// numbers are those of all clients, in ascending order.
func (s *clients) numbers() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for _, i := range slices.Sorted(maps.Keys(s.pages)) {
			for b := s.pages[i].records; len(b) > 0; b = b[b[1]:] {
				if !yield(i*pageClients + uint64(b[0])) {
					return
				}
			}
		}
	}
}
