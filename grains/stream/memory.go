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

// This file is the provider for tests: a wire.EventLog that keeps each stream as a slice in memory. It imitates what grains
// can notice of NATS: it drops repeated names for two minutes, expires the oldest events, and yields marks. Events expire
// only when the stream is used.

// NewMemory returns a Config.Streams that keeps all events in the memory of this process, for tests. Give the same one to
// all silos. Silos that are connected in memory, as those of graintest, share one without being told.
func NewMemory() wire.EventProvider { return NewMemoryWith(Retention{}) }

// NewMemoryWith is NewMemory for events that expire.
func NewMemoryWith(r Retention) wire.EventProvider {
	return &memory{kept: r, streams: map[string]*events{}}
}

const (
	// nameWindow is for how long the name of an event counts, as in NATS.
	nameWindow = 2 * time.Minute
	// readAhead is how many bytes a reader takes at a time.
	readAhead = 256 << 10
)

// cost is about how many bytes an event takes in memory.
func cost(e wire.Event) int {
	return 128 + len(e.Key) + len(e.ID) + len(e.Data) + len(e.Origin.Principal) + e.Values.Size()
}

type memory struct {
	kept    Retention
	mu      sync.Mutex
	streams map[string]*events
}

// events holds the events of one stream. Their positions count from 1.
type events struct {
	Retention
	mu      sync.Mutex
	last    uint64 // the position of the newest event
	expired uint64 // the position of the last event that has expired
	all     []kept // its elements never change, so readers use them without the lock
	bytes   int64
	names   map[named]stamp
	deleted map[[sha256.Size]byte]stamp // hashed names of deleted events. They count for the rest of nameWindow, as in NATS
	more    chan struct{}               // closed and replaced by each Append, to wake readers
}

type kept struct {
	wire.Event
	part int
}

// named is the name of an event, with its key.
type named struct{ key, id string }

func (n named) hash() [sha256.Size]byte { return sha256.Sum256(fmt.Appendf(nil, "%q%q", n.key, n.id)) }

// stamp says where and when an event was stored.
type stamp struct {
	position uint64
	time     time.Time
}

// Open implements wire.EventProvider.
func (m *memory) Open(wire.EventSite) (wire.EventLog, error) {
	if err := m.kept.Check(); err != nil {
		return nil, err
	}
	return m, nil
}

// Close implements wire.EventLog: others may use the log still.
func (m *memory) Close(context.Context) error { return nil }

// Check implements wire.EventChecker.
func (m *memory) Check(_ string, e wire.Event) error { return m.kept.Fits(len(e.Data)) }

func (m *memory) of(stream string) *events {
	m.mu.Lock()
	defer m.mu.Unlock()

	s := m.streams[stream]
	if s == nil {
		s = &events{Retention: m.kept, names: map[named]stamp{}, deleted: map[[sha256.Size]byte]stamp{}, more: make(chan struct{})}
		m.streams[stream] = s
	}

	return s
}

// expire drops the events that are too old or too many. s.mu is held.
func (s *events) expire() {
	for len(s.all) > 0 && (s.MaxBytes > 0 && s.bytes > s.MaxBytes || s.MaxAge > 0 && time.Since(s.all[0].Time) > s.MaxAge) {
		e := s.all[0].Event
		if name := (named{e.Key, e.ID}); s.names[name].position == e.Position {
			delete(s.names, name)
		}
		s.all, s.expired, s.bytes = s.all[1:], e.Position, s.bytes-int64(cost(e))
	}
}

// Append implements wire.EventLog.
func (m *memory) Append(_ context.Context, stream string, e wire.Event) (uint64, error) {
	if err := m.Check(stream, e); err != nil {
		return 0, err
	}

	s := m.of(stream)
	s.mu.Lock()
	defer s.mu.Unlock()

	name := named{e.Key, e.ID}
	if at, had := s.names[name]; had && time.Since(at.time) <= nameWindow+e.Age.Abs() {
		return at.position, nil
	}

	if len(s.deleted) > 0 {
		if at, had := s.deleted[name.hash()]; had && time.Since(at.time) <= nameWindow {
			return at.position, nil
		}
	}

	s.last++
	e.Position = s.last
	e.Time = time.Now()
	e.Age = 0
	s.all, s.bytes = append(s.all, kept{e, Part(e.Key)}), s.bytes+int64(cost(e))

	if e.ID != "" {
		s.names[name] = stamp{e.Position, e.Time}
	}

	s.expire()
	close(s.more)
	s.more = make(chan struct{})

	return e.Position, nil
}

// Delete implements Deleter.
func (m *memory) Delete(_ context.Context, stream, key string) (Deleted, error) {
	s := m.of(stream)
	s.mu.Lock()
	defer s.mu.Unlock()

	s.expire()
	all := s.all
	s.all = nil
	for _, e := range all {
		if e.Key != key {
			s.all = append(s.all, e)
			continue
		}

		s.bytes -= int64(cost(e.Event))
		if name := (named{key, e.ID}); e.ID != "" {
			delete(s.names, name)
			s.deleted[name.hash()] = stamp{e.Position, e.Time}
		}
	}

	maps.DeleteFunc(s.deleted, func(_ [sha256.Size]byte, at stamp) bool { return time.Since(at.time) > nameWindow })
	return Deleted{UpTo: s.last, Events: len(all) - len(s.all)}, nil
}

// Read implements wire.EventLog.
func (m *memory) Read(ctx context.Context, q wire.EventQuery) iter.Seq2[wire.Event, error] {
	return func(yield func(wire.Event, error) bool) {
		s := m.of(q.Stream)
		after := q.After
		mark := func(m wire.EventMark, upTo uint64) bool {
			after = upTo
			return !q.Marks || yield(wire.Event{Position: upTo, Mark: m}, nil)
		}

		for first := true; ctx.Err() == nil; first = false {
			s.mu.Lock()
			s.expire()
			all := s.all
			last := s.last
			expired := s.expired
			more := s.more
			s.mu.Unlock()

			goesOn := true
			switch {
			case after == wire.NoEvent:
				goesOn = mark(wire.MarkPassed, last)
			// A read from the start begins at the oldest event that is kept, and has missed nothing.
			case after == 0 && first:
				after = expired
			case after < expired && first:
				goesOn = mark(wire.MarkExpiredBefore, expired)
			case after < expired:
				goesOn = mark(wire.MarkExpired, expired)
			}

			if !goesOn {
				return
			}

			bytes := 0
			all = all[sort.Search(len(all), func(i int) bool { return all[i].Position > after }):]
			for ; len(all) > 0 && bytes < readAhead; all = all[1:] {
				if e := &all[0]; q.Part != 0 && e.part == q.Part || q.Part == 0 && e.Key == q.Key {
					after, bytes = e.Position, bytes+cost(e.Event)
					if !yield(e.Event, nil) {
						return
					}
				}
			}

			if len(all) > 0 {
				continue
			}
			if after < last && !mark(wire.MarkPassed, last) {
				return
			}

			select {
			case <-more:
			case <-ctx.Done():
			}
		}
	}
}
