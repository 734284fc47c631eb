package stream

import (
	"maps"
	"slices"
	"time"
)

// This file encodes how far a partition has been delivered. The tracker produces a progress value, partitionDelivery.flush writes
// it to the ledger, and the partition's next silo starts from it. Events that were delivered after the last write are
// redelivered.

// progress describes which events of a partition were delivered: all events up to upTo and the events whose positions are in the
// field deliveredAhead, except for the ranges of positions that the field evicted lists by key. Those keys were evicted from the
// window (tracker.go) because they fail or are slow.
//
// The ledger stores it in two records. The full record has all of these fields, and exists only while keys are evicted or attempts
// have failed. Silos of earlier releases know only the other record, called the summary record, so its position stays before the
// first undelivered event of any evicted key. Each record is valid by itself, so they need not be written atomically.
type progress struct {
	upTo           uint64
	deliveredAhead map[uint64]bool // positions after upTo that were delivered
	evicted        map[string]span // by key
	attemptCounts  map[uint64]int  // the number of failed attempts of undelivered events, by position
	newest         newest
}

// newest is the last event that was read: see wire.EventQuery.
type newest struct {
	at   uint64
	time time.Time
}

// span is the range of positions that contains a key's undelivered events.
type span struct{ after, last uint64 }

// progressRecord is either of the two records.
type progressRecord struct {
	upTo           uint64   `pb:"1"`
	deliveredAhead []uint64 `pb:"2,omitempty"` // delivered positions, as offsets from upTo
	evicted        []row    `pb:"3,omitempty"` // key, after, last
	attemptCounts  []row    `pb:"4,omitempty"` // position, count
	// These two fields have highBit set, because release 0.2 treats every unknown field as an element of deliveredAhead. The time
	// is in Unix nanoseconds.
	newestAt   uint64 `pb:"5"`
	newestTime uint64 `pb:"6"`
}

// highBit makes a number larger than all positions.
const highBit = 1 << 63

// record returns a record with only the position upTo and the newest event.
func (p progress) record(upTo uint64) progressRecord {
	if p.newest.at == 0 || p.newest.time.IsZero() {
		return progressRecord{upTo: upTo}
	}
	return progressRecord{upTo: upTo, newestAt: highBit | p.newest.at, newestTime: highBit | uint64(p.newest.time.UnixNano())}
}

// encode returns the two records.
func (p progress) encode() (summary, full []byte) {
	r := p.record(p.upTo)
	lowest := p.upTo

	for _, position := range slices.Sorted(maps.Keys(p.deliveredAhead)) {
		r.deliveredAhead = append(r.deliveredAhead, position-p.upTo)
	}

	summary = putProgressRecord(nil, &r)
	if len(p.evicted)+len(p.attemptCounts) == 0 {
		return summary, nil
	}

	for _, key := range slices.Sorted(maps.Keys(p.evicted)) {
		s := p.evicted[key]
		lowest = min(lowest, s.after)
		r.evicted = append(r.evicted, row{[]byte(key), s.after, s.last})
	}

	for _, position := range slices.Sorted(maps.Keys(p.attemptCounts)) {
		r.attemptCounts = append(r.attemptCounts, row{nil, position, uint64(p.attemptCounts[position])})
	}

	// The summary record names no keys, so it must go back to before the oldest event of the evicted keys.
	if lowest < p.upTo {
		summary = putProgressRecord(nil, new(p.record(lowest)))
	}

	return summary, putProgressRecord(nil, &r)
}

// decodeProgress merges the two records: an event counts as delivered if either record shows it as delivered. Either record may
// be the newer one.
func decodeProgress(summary, full []byte) (progress, error) {
	p := progress{deliveredAhead: map[uint64]bool{}, evicted: map[string]span{}, attemptCounts: map[uint64]int{}}
	summaryUpTo, err := p.add(summary)
	if err != nil {
		return p, err
	}

	fullUpTo, err := p.add(full)
	p.upTo = max(summaryUpTo, fullUpTo)

	// All events up to the summary record's position were delivered, whatever their key. That may shorten or end a span.
	for key, s := range p.evicted {
		s.after = max(s.after, summaryUpTo)
		p.evicted[key] = s
		if s.after >= s.last {
			delete(p.evicted, key)
		}
	}

	return p, err
}

// add merges an encoded record into p, except for its upTo, which it returns.
func (p *progress) add(record []byte) (upTo uint64, _ error) {
	var r progressRecord
	err := consumeProgressRecord(record, &r)
	if position := r.newestAt &^ highBit; position > p.newest.at {
		p.newest = newest{position, time.Unix(0, int64(r.newestTime&^highBit))}
	}

	for _, n := range r.deliveredAhead {
		p.deliveredAhead[r.upTo+n] = true
	}

	for _, row := range r.evicted {
		p.evicted[string(row.key)] = span{row.first, row.second}
	}

	for _, row := range r.attemptCounts {
		p.attemptCounts[row.first] = int(row.second)
	}

	return r.upTo, err
}

// row is an element of progressRecord.evicted (key, after, last) or of progressRecord.attemptCounts (position, count).
type row struct {
	key    []byte `pb:"1"`
	first  uint64 `pb:"2"`
	second uint64 `pb:"3"`
}
