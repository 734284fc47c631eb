package stream

import (
	"maps"
	"slices"
	"time"
)

// progress says which events of a part were delivered: all up to a position and some after it, except for the keys that
// are behind.
//
// It is noted in two records. Silos of earlier releases know only the plain one, which therefore stays before the first
// event of a key that is behind. The full one exists only while there is more to say. Each is true by itself, so they need
// not be written together.
type progress struct {
	upTo   uint64
	had    map[uint64]bool // after upTo
	behind map[string]span // by key
	tries  map[uint64]int  // by position, of events that were not delivered
	newest newest
}

// newest is the last event that was read: see wire.EventQuery.
type newest struct {
	at   uint64
	time time.Time
}

// span is the positions of a key's events that were not delivered.
type span struct{ after, last uint64 }

// progressRecord is either of the two records.
type progressRecord struct {
	upTo   uint64   `pb:"1"`
	had    []uint64 `pb:"2,omitempty"` // less upTo
	behind []row    `pb:"3,omitempty"` // key, after, last
	tries  []row    `pb:"4,omitempty"` // position, count
	// These two have the bit beyond, because 2d1121a takes every unknown field for one of had. The time is in nanoseconds since 1970.
	newestAt   uint64 `pb:"5"`
	newestTime uint64 `pb:"6"`
}

// beyond makes a number larger than all positions.
const beyond = 1 << 63

// record returns one with nothing but a position and the newest event.
func (p progress) record(upTo uint64) progressRecord {
	if p.newest.at == 0 || p.newest.time.IsZero() {
		return progressRecord{upTo: upTo}
	}
	return progressRecord{upTo: upTo, newestAt: beyond | p.newest.at, newestTime: beyond | uint64(p.newest.time.UnixNano())}
}

// encode returns the two records.
func (p progress) encode() (plain, full []byte) {
	r, least := p.record(p.upTo), p.upTo
	for _, at := range slices.Sorted(maps.Keys(p.had)) {
		r.had = append(r.had, at-p.upTo)
	}
	if plain = putProgressRecord(nil, &r); len(p.behind)+len(p.tries) == 0 {
		return plain, nil
	}
	for _, key := range slices.Sorted(maps.Keys(p.behind)) {
		s := p.behind[key]
		least, r.behind = min(least, s.after), append(r.behind, row{[]byte(key), s.after, s.last})
	}
	for _, at := range slices.Sorted(maps.Keys(p.tries)) {
		r.tries = append(r.tries, row{nil, at, uint64(p.tries[at])})
	}
	if least < p.upTo {
		plain = putProgressRecord(nil, new(p.record(least)))
	}
	return plain, putProgressRecord(nil, &r)
}

// decodeProgress returns all that two records say was delivered. Either may be the newer one.
func decodeProgress(plain, full []byte) (progress, error) {
	p := progress{had: map[uint64]bool{}, behind: map[string]span{}, tries: map[uint64]int{}}
	all, err := p.add(plain)
	if err != nil {
		return p, err
	}
	most, err := p.add(full)
	p.upTo = max(all, most)
	for key, s := range p.behind {
		s.after = max(s.after, all)
		if p.behind[key] = s; s.after >= s.last {
			delete(p.behind, key)
		}
	}
	return p, err
}

// add takes in a record, and returns its upTo.
func (p *progress) add(record []byte) (upTo uint64, _ error) {
	var r progressRecord
	err := takeProgressRecord(record, &r)
	if at := r.newestAt &^ beyond; at > p.newest.at {
		p.newest = newest{at, time.Unix(0, int64(r.newestTime&^beyond))}
	}
	for _, n := range r.had {
		p.had[r.upTo+n] = true
	}
	for _, row := range r.behind {
		p.behind[string(row.key)] = span{row.first, row.second}
	}
	for _, row := range r.tries {
		p.tries[row.first] = int(row.second)
	}
	return r.upTo, err
}

// row is an element of behind or of tries.
type row struct {
	key    []byte `pb:"1"`
	first  uint64 `pb:"2"`
	second uint64 `pb:"3"`
}
