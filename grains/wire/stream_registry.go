package wire

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// An activation keeps its open iterators ("streams" here) in a Streams, by the id that each reader has chosen. StreamMethod.pull
// (stream_producer.go) brackets each call of a reader with beginCall or add, and endCall. This file limits how many streams are
// open, and ends the streams whose reader has paused or was revoked (see Revoke). A suspended method can end only in a turn, so a
// timer finds such streams and asks the host for a turn in which to call Expire.
//
// A stream is open until its method has returned. It has then ended, and may be kept with its last batch, in case the reply was
// lost. Each stream also reserves bytes in the silo's StreamRoom, on behalf of its reader: a principal, or the silos. The limits
// set some capacity aside for readers that have few streams, so that one reader cannot lock the others out.

// StreamHost is implemented by an activation, for the streams of its grain.
type StreamHost interface {
	// Streams returns the grain's open streams. It is called in a turn.
	Streams() *Streams
	// Panicked logs the panic of a method, and returns the error that its caller gets.
	Panicked(method string, value any, stack []byte) error
	// Yielded is called in the turn of ctx each time a method yields. It returns an error if the method must not be suspended
	// there, because it has opened a transaction in the turn.
	Yielded(ctx context.Context) error
	// Aside calls wait, and releases the turn of ctx in the meantime if that is allowed. It returns wait's error, or an error
	// that means that the turn must not continue.
	Aside(ctx context.Context, wait func() error) error
	// Keep holds the turn of ctx until release is called, although the call that it serves is about to be answered, because the
	// method of a stream is still running in that turn. lost is called if the turn must not continue.
	Keep(ctx context.Context, lost func(cause error)) (release func())
}

const (
	// maxStreams is the number of streams that one activation may have open. The same number again is reserved for readers that
	// have fewer than reservedStreamsPerReader streams.
	maxStreams, reservedStreamsPerReader = 64, 4
	// maxEndedStreams is the number of ended streams that are kept for readers that may not have received the last batch.
	maxEndedStreams = 8
)

// DefaultPause is the default idle timeout: how long a stream is kept if its reader does not ask for more.
const DefaultPause = time.Minute

// Streams holds the streams of an activation that are being read, and some that have ended. Its methods may be called from any
// goroutine. No lock is held while a grain's method runs.
type Streams struct {
	// Room is the memory budget that all streams of a silo share, or nil for no limit.
	Room *StreamRoom

	idleTimeout time.Duration
	expire      func()

	mu    sync.Mutex
	all   map[uint64]*stream
	ended []uint64 // the ids in all whose streams have ended, oldest first
	timer *time.Timer

	dropLastBatch faults.Switch // a fault injected by tests: the last batch is not kept
}

// stream is the record of one iterator, without the type of its elements. Streams.mu guards it.
type stream struct {
	producer    anyProducer
	reader      readerID
	activeCalls int       // the number of calls that are requesting or waiting for elements
	lastUsed    time.Time // when the last of those calls ended
	ended       bool      // the method has returned
	reserved    int64     // the bytes reserved in Streams.Room
	revoked     bool      // its reader was revoked
}

// anyProducer is a *producer, whatever its type parameters.
type anyProducer interface {
	// needsNoTurn reports whether a call is answered without a turn of its own.
	needsNoTurn(p pull) bool
	// end aborts the stream. If the method is suspended, end resumes it in the turn of ctx, and waits until it returns.
	end(ctx context.Context, cause error)
	// interrupt aborts the stream only if the method is running. The method then has a turn already, so the caller needs
	// none.
	interrupt(cause error)
	// leave announces that no more turns will start. From now on, a method that no call is waiting for is interrupted.
	leave()
}

// NewStreams returns an empty set. A stream whose reader pauses for longer than idleTimeout is lost; 0 means DefaultPause. expire
// is then called on a separate goroutine, and must call Expire in a turn of the grain.
func NewStreams(idleTimeout time.Duration, expire func()) *Streams {
	if idleTimeout <= 0 {
		idleTimeout = DefaultPause
	}
	return &Streams{idleTimeout: idleTimeout, expire: expire, all: map[uint64]*stream{}}
}

// Empty reports whether no stream is kept.
func (s *Streams) Empty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.all) == 0
}

// Open returns the number of streams that have not ended.
func (s *Streams) Open() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.all) - len(s.ended)
}

// beginCall returns the stream with that id, and counts an active call on it until endCall. It returns nil if there is no such
// stream, or if its reader was revoked.
func (s *Streams) beginCall(id uint64) *stream {
	s.mu.Lock()
	defer s.mu.Unlock()

	st := s.all[id]
	if st == nil || st.revoked {
		return nil
	}

	st.activeCalls++
	return st
}

// needsNoTurn reports whether a call is answered without a turn of its own.
func (s *Streams) needsNoTurn(p pull) bool {
	s.mu.Lock()
	st := s.all[p.id]
	open := st != nil && !st.revoked
	s.mu.Unlock()
	return open && st.producer.needsNoTurn(p)
}

// add stores a new stream, and counts an active call on it as beginCall does. If a stream with that id exists already, it returns
// that stream instead. It returns false if there are too many streams, or if the reader was revoked.
func (s *Streams) add(id uint64, st *stream) (*stream, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if existing := s.all[id]; existing != nil && existing.revoked {
		return nil, false
	} else if existing != nil {
		existing.activeCalls++
		return existing, true
	}

	if s.isFullFor(st.reader) || !s.Room.reserve(st.reader, st.reserved) {
		return nil, false
	}

	st.activeCalls = 1
	st.lastUsed = time.Now()
	s.all[id] = st
	s.armTimer()

	return st, true
}

// isFullFor reports whether a reader is barred from opening more streams. s.mu is held.
func (s *Streams) isFullFor(reader readerID) bool {
	open, readerStreams := len(s.all)-len(s.ended), 0
	if open < maxStreams {
		return false
	}

	for _, st := range s.all {
		if st.reader == reader && !st.ended {
			readerStreams++
		}
	}

	return readerStreams >= reservedStreamsPerReader || open >= 2*maxStreams
}

// endCall ends a call that beginCall or add has counted. Unless keep is set, it removes the stream. ended is true if the method
// has returned: the reservation then shrinks to size, which is the size of the last batch, and the stream is kept only if half of
// the budget is free.
func (s *Streams) endCall(id uint64, st *stream, ended, keep bool, size int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	st.activeCalls--
	st.lastUsed = time.Now()
	if s.all[id] != st {
		return
	}

	if ended && !st.ended {
		st.ended = true
		s.ended = append(s.ended, id)
		s.Room.release(st.reader, st.reserved-int64(size))
		st.reserved = int64(size)
		keep = keep && s.Room.isHalfFree()
	}

	if !keep {
		s.remove(id)
	}

	for len(s.ended) > maxEndedStreams {
		s.remove(s.ended[0])
	}
}

// remove forgets a stream; s.mu is held.
func (s *Streams) remove(id uint64) {
	s.Room.release(s.all[id].reader, s.all[id].reserved)
	delete(s.all, id)

	for i, e := range s.ended {
		if e == id {
			s.ended = append(s.ended[:i], s.ended[i+1:]...)
			return
		}
	}
}

// armTimer schedules checkIdle, unless it is already scheduled; s.mu is held.
func (s *Streams) armTimer() {
	if s.timer == nil && len(s.all) > 0 {
		s.timer = time.AfterFunc(s.idleTimeout, s.checkIdle)
	}
}

// checkIdle runs on the timer's goroutine, and finds the streams that nobody has read for s.idleTimeout. It removes those that
// have ended. It interrupts the others, and asks for a turn in which Expire ends them.
func (s *Streams) checkIdle() {
	s.mu.Lock()
	s.timer = nil
	nextCheck := s.idleTimeout
	var toEnd []*stream
	for id, st := range s.all {
		remaining := s.idleTimeout - time.Since(st.lastUsed)
		switch {
		case st.activeCalls > 0: // a call is active, so the stream is not idle
		case remaining > 0:
			nextCheck = min(nextCheck, remaining)
		case st.ended:
			s.remove(id)
		default:
			toEnd = append(toEnd, st)
		}
	}

	if len(s.all) > 0 {
		s.timer = time.AfterFunc(nextCheck, s.checkIdle)
	}
	s.mu.Unlock()

	for _, st := range toEnd {
		st.producer.interrupt(errReaderPaused)
	}

	if len(toEnd) > 0 {
		s.expire()
	}
}

var (
	errReaderPaused = errors.New("its reader has paused for too long")
	errGrainGone    = errors.New("its grain has left its silo, or was idle")
	errRevoked      = errors.New("the application has revoked its reader")
)

// Revoke ends the streams that a principal reads. No later call gets an element of them.
func (s *Streams) Revoke(principal string) {
	s.mu.Lock()
	var toEnd []*stream
	for _, st := range s.all {
		if st.reader == (readerID{principal, true}) {
			st.revoked, toEnd = true, append(toEnd, st)
		}
	}
	s.mu.Unlock()

	for _, st := range toEnd {
		st.producer.interrupt(errRevoked)
	}

	if len(toEnd) > 0 {
		go s.expire() // it waits for a turn
	}
}

// Expire ends the streams whose readers have paused for too long or were revoked. It runs in the turn of ctx.
func (s *Streams) Expire(ctx context.Context) {
	s.mu.Lock()
	var toEnd []*stream
	for id, st := range s.all {
		if !st.ended && st.activeCalls == 0 && (st.revoked || time.Since(st.lastUsed) >= s.idleTimeout) {
			toEnd = append(toEnd, st)
			s.remove(id)
		}
	}
	s.mu.Unlock()

	for _, st := range toEnd {
		st.producer.end(ctx, errReaderPaused)
	}
}

// Leave announces that the grain is about to leave its silo, so no more turns will start. It ends the methods that are waiting
// for something, and the methods that no call is waiting for.
func (s *Streams) Leave() {
	s.mu.Lock()
	all := make([]*stream, 0, len(s.all))
	for _, st := range s.all {
		all = append(all, st)
	}
	s.mu.Unlock()

	for _, st := range all {
		st.producer.leave()
	}
}

// Close ends all streams. No turn of the grain is running when it is called.
func (s *Streams) Close() {
	s.mu.Lock()
	all := s.all
	s.all = map[uint64]*stream{}
	s.ended = nil
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
	s.mu.Unlock()

	for _, st := range all {
		s.Room.release(st.reader, st.reserved)
		st.producer.end(context.Background(), errGrainGone)
	}
}
