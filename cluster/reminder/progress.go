package reminder

import (
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file defines the progress of a slot and its stored form. An exception is a reminder that has a time of its own there. A
// watermark gives a later time for a part of an index of reminders. watermark.go interprets a progress record, slot.go builds one,
// and progress_write.go writes it.

// progressState is the number of the state that stores the progress of a slot, under a grain ID that represents the slot.
const progressState = wire.ReminderState + 1

// progress records which of a slot's ticks were delivered: all that were due up to a time, apart from the exceptions.
type progress struct {
	upTo            time.Time
	writerKnownUpTo time.Time // the silo that wrote it knew all reminders that were committed by this time
	watermarks      []watermark
	exceptionUpTo   map[name]time.Time    // the exceptions: the time up to which the ticks of each of these reminders were delivered
	tickAttempts    map[name]tickAttempts // the failed attempts of their next tick; nil if there are none
}

// tickAttempts counts the failed attempts of one tick or durable call.
type tickAttempts struct {
	count int64
	// The tick's due time and count of missed ticks, if its reminder recurs.
	due    time.Time
	missed int64
}

// setAttempts records the failed attempts of a reminder, if there are any.
func (p *progress) setAttempts(n name, t tickAttempts) {
	if t.count == 0 {
		return
	}

	if p.tickAttempts == nil {
		p.tickAttempts = map[name]tickAttempts{}
	}

	p.tickAttempts[n] = t
}

// name identifies a reminder among those of all grains of one kind.
type name struct {
	key    string
	method uint32
	id     uint64
}

// progressRecord is the stored form of a progress.
type progressRecord struct {
	upTo            time.Time   `pb:"1"`
	exceptions      []exception `pb:"2"`
	writerKnownUpTo time.Time   `pb:"3"`
	watermarks      []watermark `pb:"4"`
}

type exception struct {
	name         `pb:"1=key 2=method,cast 3=id"`
	after        time.Time `pb:"4"`
	tickAttempts `pb:"5=count,zigzag 6=due 7=missed,zigzag,if=!v.due.IsZero()"`
}

func (p progress) append(b []byte) []byte {
	r := progressRecord{p.upTo, make([]exception, 0, len(p.exceptionUpTo)), p.writerKnownUpTo, p.watermarks}
	for n, deliveredUpTo := range p.exceptionUpTo {
		r.exceptions = append(r.exceptions, exception{n, deliveredUpTo, p.tickAttempts[n]})
	}
	return putProgressRecord(b, &r)
}

func decodeProgress(b []byte) (progress, error) {
	var r progressRecord
	err := consumeProgressRecord(b, &r)
	p := progress{upTo: r.upTo, writerKnownUpTo: r.writerKnownUpTo, watermarks: r.watermarks, exceptionUpTo: map[name]time.Time{}}
	for _, e := range r.exceptions {
		p.exceptionUpTo[e.name] = e.after
		p.setAttempts(e.name, e.tickAttempts)
	}

	return p, err
}
