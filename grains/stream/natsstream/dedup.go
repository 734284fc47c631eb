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

// This file prevents an event from being stored twice. The server drops an event whose message ID it has seen, but it remembers
// message IDs only for a short window, and ignores keys. So message IDs include the key, and Append calls findDuplicate when the
// server may have forgotten a message ID. findDuplicate reads the message IDs of the key's recent events into a cache (the type
// scan), which later calls share.
//
// An event has two message IDs (values of Nats-Msg-Id). The keyed one consists of the event's ID and its key. The unkeyed one is
// the event's ID alone, which other events can have too. Releases before 0.3 store events under the unkeyed message ID, and so does
// 0.3 until it has replaced those releases on all silos.

const (
	// maxClockSkew is how far the clocks of silos may differ. The age of a transaction's event may have been measured with two
	// clocks.
	maxClockSkew = 5 * time.Minute
	// scanTTL is how long scans are kept after their last use. It is longer than the server's window.
	scanTTL = 5 * time.Minute
	// switchDelay is how much later than this silo another silo may learn that unkeyed message IDs are no longer used.
	switchDelay = 5 * time.Second
	// keyedHeader carries the keyed message ID when the unkeyed message ID is ambiguous, because another event ID may have the
	// same encoding.
	keyedHeader = "Martinelli-Name"
	// fewEvents is how many events a scan fetches one by one, before it creates a consumer.
	fewEvents = 4
)

// unkeyedMsgID is the event's ID as releases before 0.3 write it in a header. "a b" and "a%20b" have the same unkeyed message ID.
func unkeyedMsgID(e wire.Event) string {
	if strings.ContainsFunc(e.ID, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return stream.KeyToken(e.ID)
	}
	return e.ID
}

// keyedMsgID returns a message ID that is unique for each event ID and key. It contains a space, which no unkeyed message ID does.
func keyedMsgID(e wire.Event) string { return stream.KeyToken(e.ID) + " " + stream.KeyToken(e.Key) }

func unkeyedHeader(e wire.Event) nats.Header {
	msgID := unkeyedMsgID(e)
	h := nats.Header{nats.MsgIdHdr: {msgID}}
	if strings.Contains(msgID, "%") {
		h.Set(keyedHeader, keyedMsgID(e))
	}

	return h
}

// msgIDIn returns the keyed message ID of a stored event if its headers have one, and otherwise its unkeyed message ID.
func msgIDIn(h nats.Header) string { return cmp.Or(h.Get(keyedHeader), h.Get(nats.MsgIdHdr)) }

// unkeyedIDsUntil returns the time after which no silo has stored an application's event under its unkeyed message ID. A silo serves
// only once no silo of the cluster runs a release that uses unkeyed message IDs. So that time is switchDelay after this silo was
// first seen serving. Until the silo serves, the result keeps advancing.
func (l *log) unkeyedIDsUntil() time.Time {
	isServing := true

	// The results of Upgraded are false while the silo starts, and true once it serves.
	if l.site.Upgraded != nil {
		isServing, _ = l.site.Upgraded()
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.sweep()
	if !isServing || l.servingSince.IsZero() {
		l.servingSince = time.Now()
	}

	return l.servingSince.Add(switchDelay)
}

// sweep drops the scans that have not been used for scanTTL. l.mu must be held.
func (l *log) sweep() {
	if len(l.scans) == 0 || time.Since(l.lastSweep) < time.Minute {
		return
	}
	l.lastSweep = time.Now()
	maps.DeleteFunc(l.scans, func(_ string, s *scan) bool { return time.Since(s.lastUsed) > scanTTL })
}

// subject returns the subject under which the server stores the events of a key.
func (l *log) subject(name, key string) string {
	return l.Prefix + "." + name + "." + strconv.Itoa(stream.Part(key)-1) + "." + stream.KeyToken(key)
}

// scan caches the message IDs of a key's recent events. After an outage, all events of the key that have waited look for their
// message IDs in one scan.
type scan struct {
	lastUsed time.Time     // guarded by log.mu
	lock     chan struct{} // capacity one: guards the fields below. Unlike a mutex, it can be awaited with a context

	startedAt   time.Time // a scan periodically starts from scratch, which drops old message IDs
	from, to    time.Time // the scan has all events stored between these times, by this silo's clock
	upTo        uint64    // the last sequence that was read
	msgIDs      map[string]scanEntry
	clockOffset *time.Duration // how far the server's clock is ahead of this silo's; nil until it is needed
}

// scanEntry describes the last event with a given message ID.
type scanEntry struct {
	sequence uint64    // in the stream
	storedAt time.Time // by this silo's clock
}

// findDuplicate returns the sequence of a copy of e, under either message ID, that was stored at the time from or later, or 0 if
// there is none. It may miss a copy that was stored after until, but only one so recent that the server still remembers its
// message ID.
func (l *log) findDuplicate(ctx context.Context, streamName string, e wire.Event, from, until time.Time, window time.Duration) (uint64, error) {
	subject := l.subject(streamName, e.Key)
	l.mu.Lock()
	l.sweep()
	s := l.scans[subject]
	if s == nil {
		s = &scan{lock: make(chan struct{}, 1)}
		l.scans[subject] = s
	}
	s.lastUsed = time.Now()
	l.mu.Unlock()

	select {
	case s.lock <- struct{}{}:
		defer func() { <-s.lock }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}

	// Start the scan from scratch if it does not reach back to the time from, or is too old.
	if s.msgIDs == nil || from.Before(s.from) || time.Since(s.startedAt) > 2*scanTTL {
		s.startedAt = time.Now()
		s.from, s.to, s.upTo, s.msgIDs, s.clockOffset = from.Add(-time.Minute), time.Time{}, 0, map[string]scanEntry{}, nil
	}

	// Extend the scan until it reaches the time until, and ends so recently that the server still remembers all later message
	// IDs.
	for maxAge := window / 4; s.to.Before(until) || time.Since(s.to) > maxAge; maxAge = max(maxAge, ackTimeout) { // repeat if extending took long
		if err := l.extend(ctx, s, streamName, e.Key); err != nil {
			return 0, fmt.Errorf("look for an earlier copy of the event: %w", err)
		}
	}

	for _, msgID := range []string{keyedMsgID(e), unkeyedMsgID(e)} {
		if n, ok := s.msgIDs[msgID]; ok && !n.storedAt.Before(from) {
			return n.sequence, nil
		}
	}

	return 0, nil
}

// extend reads the message IDs that a scan lacks.
func (l *log) extend(ctx context.Context, s *scan, name, key string) error {
	start := time.Now()
	last, err := l.getMessage(ctx, name, getRequest{LastFor: l.subject(name, key)})
	if err == nil && last != nil && last.Seq > s.upTo {
		err = l.readMsgIDs(ctx, s, name, key, last)
	}
	if err == nil {
		s.to = start
	}

	return err
}

// readMsgIDs adds the message IDs up to the last event of a key to its scan.
func (l *log) readMsgIDs(ctx context.Context, s *scan, name, key string, last *storedMessage) error {
	if s.clockOffset == nil {
		info, err := l.streamInfo(ctx, name)
		if err != nil {
			return err
		}
		s.clockOffset = new(time.Until(info.TimeStamp))
	}

	from := s.from.Add(*s.clockOffset)
	// All events of the key are older than the scan's beginning.
	if last.Time.Before(from) {
		s.upTo = last.Seq
		return nil
	}

	add := func(e wire.Event, _ error) (more bool) {
		s.upTo = e.Position
		if e.ID != "" {
			s.msgIDs[e.ID] = scanEntry{e.Position, e.Time.Add(-*s.clockOffset)}
		}
		return s.upTo < last.Seq
	}

	for n := 0; n < fewEvents && s.upTo != 0; n++ {
		m, err := l.getMessage(ctx, name, getRequest{Seq: s.upTo + 1, NextFor: l.subject(name, key)})
		if m == nil {
			return err
		}

		h, _ := nats.DecodeHeadersMsg(m.Header) // an event without headers has no message ID
		if !add(wire.Event{Position: m.Seq, ID: msgIDIn(h), Time: m.Time}, nil) {
			return nil
		}
	}

	// The consumer may be on a lagging server, so it must read until it reaches the last event that the leader has reported.
	r := &reader{log: l, EventQuery: wire.EventQuery{Stream: name, Key: key, After: s.upTo, Marks: true}, msgIDsSince: from, yield: add}
	if err := r.run(ctx); err != errStopped {
		return err
	}

	return nil
}

// getRequest asks for a message by its sequence, for the first message of a subject from that sequence on, or for the last
// message of a subject.
type getRequest struct {
	Seq     uint64 `json:"seq,omitempty"`
	NextFor string `json:"next_by_subj,omitempty"`
	LastFor string `json:"last_by_subj,omitempty"`
}

type storedMessage struct {
	Subject string    `json:"subject"`
	Header  []byte    `json:"hdrs"`
	Seq     uint64    `json:"seq"`
	Time    time.Time `json:"time"`
}

// getMessage asks the leader of a stream for a message, and returns nil if there is none. The NATS client would ask any server
// that has the stream.
func (l *log) getMessage(ctx context.Context, name string, r getRequest) (*storedMessage, error) {
	var resp struct {
		Error   *jetstream.APIError `json:"error"`
		Message *storedMessage      `json:"message"`
	}

	if err := l.callAPI(ctx, "STREAM.MSG.GET."+l.name(name), r, &resp); err != nil {
		return nil, err
	}
	if resp.Error != nil && resp.Error.ErrorCode != jetstream.JSErrCodeMessageNotFound {
		return nil, resp.Error
	}

	return resp.Message, nil
}

// callAPI sends a request to the JetStream API, and decodes the reply into response.
func (l *log) callAPI(ctx context.Context, subject string, r, response any) error {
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

	return json.Unmarshal(reply.Data, response)
}
