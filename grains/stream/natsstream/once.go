package natsstream

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps an event from being stored twice. The server drops an event whose name it has seen, but it remembers names
// only for a short window, and does not look at keys. So names include the key, and Append calls find when the server may
// have forgotten a name. find reads the names of the key's recent events into a scan, which later calls share.
//
// An event has two names. The keyed name consists of its ID and its key. The plain name is the ID alone, which other events
// can have too. Releases before 811117a store events under the plain name, and so does 811117a until it has replaced them.

const (
	// clockSlack is how far the clocks of silos may differ. The age of a block's event may have been measured by two.
	clockSlack = 5 * time.Minute
	// rememberFor is how long scans are kept after their last use. It is longer than the server's window.
	rememberFor = 5 * time.Minute
	// switchWithin is how much later than this silo another may learn that no plain names are used any more.
	switchWithin = 5 * time.Second
	// keyedHeader has the keyed name beside a plain one that another ID may have too.
	keyedHeader = "Martinelli-Name"
	// fewEvents is how many events a scan gets one by one, before it makes a consumer.
	fewEvents = 4
)

// plainName is the ID as earlier releases write it in a header. "a b" and "a%20b" have the same.
func plainName(e wire.Event) string {
	if strings.ContainsFunc(e.ID, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return stream.KeyToken(e.ID)
	}
	return e.ID
}

// keyedName differs for each ID and key. No plain name has a space.
func keyedName(e wire.Event) string { return stream.KeyToken(e.ID) + " " + stream.KeyToken(e.Key) }

func plainHeader(e wire.Event) nats.Header {
	name := plainName(e)
	h := nats.Header{nats.MsgIdHdr: {name}}
	if strings.Contains(name, "%") {
		h.Set(keyedHeader, keyedName(e))
	}

	return h
}

// nameIn returns the most exact name that a stored event has.
func nameIn(h nats.Header) string { return cmp.Or(h.Get(keyedHeader), h.Get(nats.MsgIdHdr)) }

// plainUntil returns the time after which no silo has stored an application's event under its plain name. A silo serves only
// once no silo of the cluster has a release that does so. So that time is switchWithin after this silo was first seen to
// serve, and it keeps moving until then.
func (l *log) plainUntil() time.Time {
	serves := true
	if l.site.Upgraded != nil {
		serves, _ = l.site.Upgraded()
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.sweep()
	if !serves || l.serving.IsZero() {
		l.serving = time.Now()
	}

	return l.serving.Add(switchWithin)
}

// sweep forgets what was not used for long. l.mu is held.
func (l *log) sweep() {
	if len(l.scans) == 0 || time.Since(l.swept) < time.Minute {
		return
	}
	l.swept = time.Now()
	maps.DeleteFunc(l.scans, func(_ string, s *scan) bool { return time.Since(s.used) > rememberFor })
}

// subject is where the server stores the events of a key.
func (l *log) subject(to, key string) string {
	return l.Prefix + "." + to + "." + strconv.Itoa(stream.Part(key)-1) + "." + stream.KeyToken(key)
}

// scan caches the names of a key's recent events. After an outage, all events of the key that have waited look for their
// names in one scan.
type scan struct {
	used time.Time     // under the log's lock
	lock chan struct{} // capacity one: guards the fields below. Unlike a mutex, it can be awaited with a context

	begun    time.Time // it begins anew now and then, so that old names leave
	from, to time.Time // it has all that was stored between these, by this silo's clock
	upTo     uint64    // the last sequence that was read
	names    map[string]named
	ahead    *time.Duration // how far the server's clock is ahead of this silo's; nil before it was needed
}

// named is the last event of a name.
type named struct {
	position uint64    // its sequence
	stored   time.Time // by this silo's clock
}

// find returns the sequence of a copy of e that was stored since from, under either name, or 0 if there is none. It may miss
// a copy that was stored after until, but only one so recent that the server still remembers its name.
func (l *log) find(ctx context.Context, to string, e wire.Event, from, until time.Time, window time.Duration) (uint64, error) {
	subject := l.subject(to, e.Key)
	l.mu.Lock()
	l.sweep()
	s := l.scans[subject]
	if s == nil {
		s = &scan{lock: make(chan struct{}, 1)}
		l.scans[subject] = s
	}
	s.used = time.Now()
	l.mu.Unlock()

	select {
	case s.lock <- struct{}{}:
		defer func() { <-s.lock }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}

	// Begin the scan anew if it does not reach back to from, or has grown old.
	if s.names == nil || from.Before(s.from) || time.Since(s.begun) > 2*rememberFor {
		s.begun = time.Now()
		s.from, s.to, s.upTo, s.names, s.ahead = from.Add(-time.Minute), time.Time{}, 0, map[string]named{}, nil
	}

	// Extend the scan until it reaches until, and ends so recently that the server still remembers the names after it.
	for fresh := window / 4; s.to.Before(until) || time.Since(s.to) > fresh; fresh = max(fresh, ackTimeout) { // again if it took long
		if err := l.extend(ctx, s, to, e.Key); err != nil {
			return 0, fmt.Errorf("look for an earlier copy of the event: %w", err)
		}
	}

	for _, name := range []string{keyedName(e), plainName(e)} {
		if n, ok := s.names[name]; ok && !n.stored.Before(from) {
			return n.position, nil
		}
	}

	return 0, nil
}

// extend reads the names that a scan lacks.
func (l *log) extend(ctx context.Context, s *scan, to, key string) error {
	began := time.Now()
	last, err := l.get(ctx, to, request{LastFor: l.subject(to, key)})
	if err == nil && last != nil && last.Seq > s.upTo {
		err = l.readNames(ctx, s, to, key, last)
	}
	if err == nil {
		s.to = began
	}

	return err
}

// readNames adds the names up to the last event of a key to its scan.
func (l *log) readNames(ctx context.Context, s *scan, to, key string, last *stored) error {
	if s.ahead == nil {
		info, err := l.ask(ctx, to)
		if err != nil {
			return err
		}
		s.ahead = new(time.Until(info.TimeStamp))
	}

	from := s.from.Add(*s.ahead)
	// All events of the key are older than the scan's beginning.
	if last.Time.Before(from) {
		s.upTo = last.Seq
		return nil
	}

	add := func(e wire.Event, _ error) (more bool) {
		s.upTo = e.Position
		if e.ID != "" {
			s.names[e.ID] = named{e.Position, e.Time.Add(-*s.ahead)}
		}
		return s.upTo < last.Seq
	}

	for n := 0; n < fewEvents && s.upTo != 0; n++ {
		m, err := l.get(ctx, to, request{Seq: s.upTo + 1, NextFor: l.subject(to, key)})
		if m == nil {
			return err
		}

		h, _ := nats.DecodeHeadersMsg(m.Header) // an event without them has no name
		if !add(wire.Event{Position: m.Seq, ID: nameIn(h), Time: m.Time}, nil) {
			return nil
		}
	}

	// The consumer may be on a server that lags, so it has to reach what the leader has named.
	r := &reader{log: l, EventQuery: wire.EventQuery{Stream: to, Key: key, After: s.upTo, Marks: true}, namesSince: from, yield: add}
	if err := r.run(ctx); err != errStopped {
		return err
	}

	return nil
}

// request asks for a message by its position, for the first of a subject from there on, or for the last of a subject.
type request struct {
	Seq     uint64 `json:"seq,omitempty"`
	NextFor string `json:"next_by_subj,omitempty"`
	LastFor string `json:"last_by_subj,omitempty"`
}

type stored struct {
	Subject string    `json:"subject"`
	Header  []byte    `json:"hdrs"`
	Seq     uint64    `json:"seq"`
	Time    time.Time `json:"time"`
}

// get asks the leader of a stream for a message, and returns nil if there is none. The client of NATS would ask any server
// that has the stream.
func (l *log) get(ctx context.Context, to string, r request) (*stored, error) {
	var said struct {
		Error   *jetstream.APIError `json:"error"`
		Message *stored             `json:"message"`
	}

	if err := l.call(ctx, "STREAM.MSG.GET."+l.name(to), r, &said); err != nil {
		return nil, err
	}
	if said.Error != nil && said.Error.ErrorCode != jetstream.JSErrCodeMessageNotFound {
		return nil, said.Error
	}

	return said.Message, nil
}

// call sends a request to the API of JetStream.
func (l *log) call(ctx context.Context, subject string, r, answer any) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()

	reply, err := l.conn().RequestWithContext(ctx, jetstream.DefaultAPIPrefix+subject, b)
	if err != nil {
		return l.explain(err)
	}

	return json.Unmarshal(reply.Data, answer)
}
