package wire

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// An activation keeps its open iterators ("streams" here) in a Streams, by the id that each reader has chosen.
// StreamMethod.pull (source.go) brackets each call of a reader with read or add, and endCall. This file limits how many are
// open, and ends those whose reader has paused or was revoked. A suspended method can end only in a turn, so a timer finds
// such streams and asks the host for a turn in which to call Expire.
//
// A stream is open until its method has returned. It has then ended, and may be kept with its last batch, in case the reply
// was lost. Each stream also reserves bytes in the silo's StreamRoom, in the name of its reader: a principal, or the silos.
// The limits keep a share for readers that have few streams, so that one reader cannot lock the others out.

// StreamHost is what an activation does for the streams of its grain.
type StreamHost interface {
	// Streams returns the grain's open streams. It is called in a turn.
	Streams() *Streams
	// Panicked logs the panic of a method and returns what it is to its caller.
	Panicked(method string, value any, stack []byte) error
	// Yielded is called in the turn of ctx each time a method yields. It returns an error if the method must not be
	// suspended there, because it has opened an atomic block in the turn.
	Yielded(ctx context.Context) error
	// Aside calls wait, and gives up the turn of ctx meanwhile if that is allowed. The error is wait's, or says that the
	// turn must not go on.
	Aside(ctx context.Context, wait func() error) error
	// Keep keeps the turn of ctx until release is called, although the call that it serves is about to be
	// answered: the method of a stream is still at work in it. lost is called where the turn must not go on.
	Keep(ctx context.Context, lost func(why error)) (release func())
}

const (
	// mostStreams is how many streams of one activation may be open. As many again are kept for principals that have
	// fewer than fewStreams of them.
	mostStreams, fewStreams = 64, 4
	// mostEnded is how many are kept that have ended, for a reader that has not got the last batch.
	mostEnded = 8
)

// DefaultPause is how long a stream is kept whose reader does not ask for more.
const DefaultPause = time.Minute

// Streams are the streams of an activation that somebody reads, and some that have ended. Its methods may be
// called from any goroutine; no lock is held while a method runs.
type Streams struct {
	// Room is what all streams of a silo share; nil: there is no bound.
	Room *StreamRoom

	pause  time.Duration
	expire func()

	mu    sync.Mutex
	all   map[uint64]*stream
	ended []uint64 // of all, those that have ended, the oldest first
	timer *time.Timer

	forget faults.Switch // a fault for tests: a batch is not kept
}

// stream is the record of one iterator, without the type of its elements. Streams.mu guards it.
type stream struct {
	source   anySource
	reader   reader
	reads    int       // calls that ask for elements, or wait for them
	used     time.Time // when the last of them ended
	over     bool      // the method has returned
	reserved int64     // bytes of Streams.Room
	revoked  bool      // its reader was revoked
}

// anySource is a *source, whatever its type parameters.
type anySource interface {
	// joins says whether a call is answered without a turn of its own.
	joins(p pull) bool
	// end aborts the stream. If the method is suspended, end resumes it in the turn of ctx, and waits until it returns.
	end(ctx context.Context, why error)
	// interrupt aborts the stream only if the method is running. The method then has a turn already, so the caller needs
	// none.
	interrupt(why error)
	// leave says that no more turns begin: from now on a method that nobody waits for is interrupted.
	leave()
}

// NewStreams returns an empty set. A stream whose reader pauses for longer than pause is lost; 0 stands for DefaultPause.
// expire is then called on a goroutine of its own, and must call Expire in a turn of the grain.
func NewStreams(pause time.Duration, expire func()) *Streams {
	if pause <= 0 {
		pause = DefaultPause
	}
	return &Streams{pause: pause, expire: expire, all: map[uint64]*stream{}}
}

// Empty says that nothing is kept.
func (s *Streams) Empty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.all) == 0
}

// Open is how many streams have not ended.
func (s *Streams) Open() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.all) - len(s.ended)
}

// read returns the stream of an id, and counts a call at it until endCall. It returns nil if there is none, or its reader
// was revoked.
func (s *Streams) read(id uint64) *stream {
	s.mu.Lock()
	defer s.mu.Unlock()

	n := s.all[id]
	if n == nil || n.revoked {
		return nil
	}

	n.reads++
	return n
}

// joins says whether a call is answered without a turn of its own.
func (s *Streams) joins(p pull) bool {
	s.mu.Lock()
	n := s.all[p.id]
	open := n != nil && !n.revoked
	s.mu.Unlock()
	return open && n.source.joins(p)
}

// add stores a new stream, and counts a call at it as read does. If there is one with that id already, it returns that one
// instead. It reports false if there are too many, or the reader was revoked.
func (s *Streams) add(id uint64, n *stream) (*stream, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if had := s.all[id]; had != nil && had.revoked {
		return nil, false
	} else if had != nil {
		had.reads++
		return had, true
	}

	if s.full(n.reader) || !s.Room.take(n.reader, n.reserved) {
		return nil, false
	}

	n.reads = 1
	n.used = time.Now()
	s.all[id] = n
	s.armTimer()

	return n, true
}

// full says whether a reader may open no more streams; s.mu is held.
func (s *Streams) full(who reader) bool {
	open, own := len(s.all)-len(s.ended), 0
	if open < mostStreams {
		return false
	}

	for _, n := range s.all {
		if n.reader == who && !n.over {
			own++
		}
	}

	return own >= fewStreams || open >= 2*mostStreams
}

// endCall ends a call that read or add has counted. Unless keep is set, it removes the stream. over says that the method has
// returned: the reservation then shrinks to size, that of the last batch, and the stream is kept only while half of the room
// is free.
func (s *Streams) endCall(id uint64, n *stream, over, keep bool, size int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	n.reads--
	n.used = time.Now()
	if s.all[id] != n {
		return
	}

	if over && !n.over {
		n.over = true
		s.ended = append(s.ended, id)
		s.Room.give(n.reader, n.reserved-int64(size))
		n.reserved = int64(size)
		keep = keep && s.Room.plenty()
	}

	if !keep {
		s.remove(id)
	}

	for len(s.ended) > mostEnded {
		s.remove(s.ended[0])
	}
}

// remove forgets a stream; s.mu is held.
func (s *Streams) remove(id uint64) {
	s.Room.give(s.all[id].reader, s.all[id].reserved)
	delete(s.all, id)

	for i, e := range s.ended {
		if e == id {
			s.ended = append(s.ended[:i], s.ended[i+1:]...)
			return
		}
	}
}

// armTimer schedules checkIdle, unless that is scheduled; s.mu is held.
func (s *Streams) armTimer() {
	if s.timer == nil && len(s.all) > 0 {
		s.timer = time.AfterFunc(s.pause, s.checkIdle)
	}
}

// checkIdle runs on the timer's goroutine, and finds the streams that nobody has read for s.pause. It removes those that
// have ended. It interrupts the others, and asks for a turn in which Expire ends them.
func (s *Streams) checkIdle() {
	s.mu.Lock()
	s.timer = nil
	waits := s.pause
	var lost []*stream
	for id, n := range s.all {
		left := s.pause - time.Since(n.used)
		switch {
		case n.reads > 0: // a call is at it, so it is not idle
		case left > 0:
			waits = min(waits, left)
		case n.over:
			s.remove(id)
		default:
			lost = append(lost, n)
		}
	}

	if len(s.all) > 0 {
		s.timer = time.AfterFunc(waits, s.checkIdle)
	}
	s.mu.Unlock()

	for _, n := range lost {
		n.source.interrupt(errPaused)
	}

	if len(lost) > 0 {
		s.expire()
	}
}

var (
	errPaused  = errors.New("its reader has paused for too long")
	errGone    = errors.New("its grain has left its silo, or was idle")
	errRevoked = errors.New("the application has revoked its reader")
)

// Revoke ends the streams that a principal reads. No later call gets an element of them.
func (s *Streams) Revoke(principal string) {
	s.mu.Lock()
	var lost []*stream
	for _, n := range s.all {
		if n.reader == (reader{principal, true}) {
			n.revoked, lost = true, append(lost, n)
		}
	}
	s.mu.Unlock()

	for _, n := range lost {
		n.source.interrupt(errRevoked)
	}

	if len(lost) > 0 {
		go s.expire() // it waits for a turn
	}
}

// Expire ends the streams whose readers pause, in the turn of ctx.
func (s *Streams) Expire(ctx context.Context) {
	s.mu.Lock()
	var lost []*stream
	for id, n := range s.all {
		if !n.over && n.reads == 0 && (n.revoked || time.Since(n.used) >= s.pause) {
			lost = append(lost, n)
			s.remove(id)
		}
	}
	s.mu.Unlock()

	for _, n := range lost {
		n.source.end(ctx, errPaused)
	}
}

// Leave says that the grain is about to leave: no turn begins any more. Methods that wait for something are ended,
// and those that nobody waits for.
func (s *Streams) Leave() {
	s.mu.Lock()
	all := make([]*stream, 0, len(s.all))
	for _, n := range s.all {
		all = append(all, n)
	}
	s.mu.Unlock()

	for _, n := range all {
		n.source.leave()
	}
}

// Close ends all streams. No turn of the grain runs.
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

	for _, n := range all {
		s.Room.give(n.reader, n.reserved)
		n.source.end(context.Background(), errGone)
	}
}
