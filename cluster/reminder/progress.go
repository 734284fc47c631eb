package reminder

import (
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the progress of a slot and its stored form. claim.go interprets a progress, slot.go makes one, and notes.go
// writes it.

// progressState is the number of the state in which the progress of a slot is kept, for a grain that stands for the slot.
const progressState = wire.ReminderState + 1

// progress is what was delivered of a slot's ticks: all that were due up to a time, except some.
type progress struct {
	upTo   time.Time
	heard  time.Time // its writer knew all reminders that were committed by then
	claims []claim
	after  map[name]time.Time // the exceptions: up to when the ticks of these reminders were delivered
	tries  map[name]tries     // of their next tick; nil for none
}

// tries counts the failed tries of one tick or durable call.
type tries struct {
	count int64
	// Those of the tick, if its reminder recurs.
	due    time.Time
	missed int64
}

// tried notes tries.
func (p *progress) tried(n name, t tries) {
	if t.count == 0 {
		return
	}

	if p.tries == nil {
		p.tries = map[name]tries{}
	}

	p.tries[n] = t
}

// name identifies a reminder among those of all grains of one kind.
type name struct {
	key    string
	method uint32
	id     uint64
}

// progressRecord is a progress as it is stored.
type progressRecord struct {
	upTo       time.Time   `pb:"1"`
	exceptions []exception `pb:"2"`
	heard      time.Time   `pb:"3"`
	claims     []claim     `pb:"4"`
}

type exception struct {
	name  `pb:"1=key 2=method,cast 3=id"`
	after time.Time `pb:"4"`
	tries `pb:"5=count,zigzag 6=due 7=missed,zigzag,if=!v.due.IsZero()"`
}

func (p progress) append(b []byte) []byte {
	r := progressRecord{p.upTo, make([]exception, 0, len(p.after)), p.heard, p.claims}
	for n, after := range p.after {
		r.exceptions = append(r.exceptions, exception{n, after, p.tries[n]})
	}
	return putProgressRecord(b, &r)
}

func decodeProgress(b []byte) (progress, error) {
	var r progressRecord
	err := takeProgressRecord(b, &r)
	p := progress{upTo: r.upTo, heard: r.heard, claims: r.claims, after: map[name]time.Time{}}
	for _, e := range r.exceptions {
		p.after[e.name] = e.after
		p.tried(e.name, e.tries)
	}

	return p, err
}
