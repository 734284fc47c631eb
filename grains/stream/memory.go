package stream

import (
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"maps"
	"sort"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the provider for tests: a wire.EventLog that keeps each stream as a slice in memory. It imitates the behavior of
// NATS that grains can observe: it deduplicates events by ID for two minutes, expires the oldest events, and yields markers (see
// doc.go). Events expire only when the stream is used. An event that has expired no longer suppresses duplicates.

// NewMemory returns a Config.Streams that keeps all events in the memory of this process, for tests. Give the same provider to
// all silos. Silos that are connected in memory, such as those of graintest, share one automatically.
func NewMemory() wire.EventProvider { return NewMemoryWith(Retention{}) }

// NewMemoryWith is NewMemory for events that expire.
func NewMemoryWith(r Retention) wire.EventProvider {
	return &memory{retention: r, streams: map[string]*memoryStream{}}
}

const (
	// dedupWindow is how long an event's ID suppresses duplicates, as in NATS.
	dedupWindow = 2 * time.Minute
	// readAhead is how many bytes a reader takes at a time.
	readAhead = 256 << 10
)

// eventSize estimates how many bytes an event takes in memory.
func eventSize(e wire.Event) int {
	return 128 + len(e.Key) + len(e.ID) + len(e.Data) + len(e.Origin.Principal) + e.Values.Size()
}

type memory struct {
	retention Retention
	mu        sync.Mutex
	streams   map[string]*memoryStream
}

// memoryStream holds the events of one stream. Their positions start at 1.
type memoryStream struct {
	Retention
	mu       sync.Mutex
	last     uint64        // the position of the newest event
	expired  uint64        // the position of the last event that has expired
	events   []storedEvent // its elements never change, so readers use them without the lock
	bytes    int64
	recent   map[dedupKey]dedupEntry
	deleted  map[[sha256.Size]byte]dedupEntry // hashed IDs of deleted events. They suppress duplicates for the rest of dedupWindow, as in NATS
	appended chan struct{}                    // closed and replaced by each Append, to wake readers
}

type storedEvent struct {
	wire.Event
	partition int
}

// dedupKey is the ID of an event, with its key.
type dedupKey struct{ key, id string }

func (n dedupKey) hash() [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%q%q", n.key, n.id))
}

// dedupEntry records the position and time at which an event was stored.
type dedupEntry struct {
	position uint64
	time     time.Time
}

// Open implements wire.EventProvider.
func (m *memory) Open(wire.EventSite) (wire.EventLog, error) {
	if err := m.retention.Check(); err != nil {
		return nil, err
	}
	return m, nil
}

// Close implements wire.EventLog. It does nothing, because other silos may still use the log.
func (m *memory) Close(context.Context) error { return nil }

// Check implements wire.EventChecker.
func (m *memory) Check(_ string, e wire.Event) error { return m.retention.Fits(len(e.Data)) }

func (m *memory) streamOf(stream string) *memoryStream {
	m.mu.Lock()
	defer m.mu.Unlock()

	s := m.streams[stream]
	if s == nil {
		s = &memoryStream{Retention: m.retention, recent: map[dedupKey]dedupEntry{}, deleted: map[[sha256.Size]byte]dedupEntry{}, appended: make(chan struct{})}
		m.streams[stream] = s
	}

	return s
}

// expire drops the oldest events while they exceed MaxAge or MaxBytes. s.mu must be held.
func (s *memoryStream) expire() {
	for len(s.events) > 0 && (s.MaxBytes > 0 && s.bytes > s.MaxBytes || s.MaxAge > 0 && time.Since(s.events[0].Time) > s.MaxAge) {
		e := s.events[0].Event
		if dedup := (dedupKey{e.Key, e.ID}); s.recent[dedup].position == e.Position {
			delete(s.recent, dedup)
		}
		s.events, s.expired, s.bytes = s.events[1:], e.Position, s.bytes-int64(eventSize(e))
	}
}

// Append implements wire.EventLog.
func (m *memory) Append(_ context.Context, stream string, e wire.Event) (uint64, error) {
	if err := m.Check(stream, e); err != nil {
		return 0, err
	}

	s := m.streamOf(stream)
	s.mu.Lock()
	defer s.mu.Unlock()

	dedup := dedupKey{e.Key, e.ID}
	if stored, found := s.recent[dedup]; found && time.Since(stored.time) <= dedupWindow+e.Age.Abs() {
		return stored.position, nil
	}

	if len(s.deleted) > 0 {
		if stored, found := s.deleted[dedup.hash()]; found && time.Since(stored.time) <= dedupWindow {
			return stored.position, nil
		}
	}

	s.last++
	e.Position = s.last
	e.Time = time.Now()
	e.Age = 0
	s.events, s.bytes = append(s.events, storedEvent{e, Part(e.Key)}), s.bytes+int64(eventSize(e))

	if e.ID != "" {
		s.recent[dedup] = dedupEntry{e.Position, e.Time}
	}

	s.expire()
	close(s.appended)
	s.appended = make(chan struct{})

	return e.Position, nil
}

// Delete implements Deleter.
func (m *memory) Delete(_ context.Context, stream, key string) (Deleted, error) {
	s := m.streamOf(stream)
	s.mu.Lock()
	defer s.mu.Unlock()

	s.expire()
	events := s.events
	s.events = nil
	for _, e := range events {
		if e.Key != key {
			s.events = append(s.events, e)
			continue
		}

		s.bytes -= int64(eventSize(e.Event))
		if dedup := (dedupKey{key, e.ID}); e.ID != "" {
			delete(s.recent, dedup)
			s.deleted[dedup.hash()] = dedupEntry{e.Position, e.Time}
		}
	}

	maps.DeleteFunc(s.deleted, func(_ [sha256.Size]byte, stored dedupEntry) bool { return time.Since(stored.time) > dedupWindow })
	return Deleted{UpTo: s.last, Events: len(events) - len(s.events)}, nil
}

// Read implements wire.EventLog.
func (m *memory) Read(ctx context.Context, q wire.EventQuery) iter.Seq2[wire.Event, error] {
	return func(yield func(wire.Event, error) bool) {
		s := m.streamOf(q.Stream)
		after := q.After
		yieldMarker := func(m wire.EventMark, upTo uint64) bool {
			after = upTo
			return !q.Marks || yield(wire.Event{Position: upTo, Mark: m}, nil)
		}

		for first := true; ctx.Err() == nil; first = false {
			s.mu.Lock()
			s.expire()
			events := s.events
			last := s.last
			expired := s.expired
			appended := s.appended
			s.mu.Unlock()

			proceed := true
			switch {
			case after == wire.NoEvent:
				proceed = yieldMarker(wire.MarkPassed, last)
			// A read from the start begins at the oldest event that is kept, and has missed nothing.
			case after == 0 && first:
				after = expired
			case after < expired && first:
				proceed = yieldMarker(wire.MarkExpiredBefore, expired)
			case after < expired:
				proceed = yieldMarker(wire.MarkExpired, expired)
			}

			if !proceed {
				return
			}

			bytes := 0
			events = events[sort.Search(len(events), func(i int) bool { return events[i].Position > after }):]
			for ; len(events) > 0 && bytes < readAhead; events = events[1:] {
				if e := &events[0]; q.Part != 0 && e.partition == q.Part || q.Part == 0 && e.Key == q.Key {
					after, bytes = e.Position, bytes+eventSize(e.Event)
					if !yield(e.Event, nil) {
						return
					}
				}
			}

			if len(events) > 0 {
				continue
			}
			if after < last && !yieldMarker(wire.MarkPassed, last) {
				return
			}

			select {
			case <-appended:
			case <-ctx.Done():
			}
		}
	}
}
