package wire

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// StreamHost is what an activation does for the streams of its grain.
type StreamHost interface {
	// Streams returns the grain's open streams. It is called in a turn.
	Streams() *Streams
	// Panicked logs the panic of a method and returns what it is to its caller.
	Panicked(method string, value any, stack []byte) error
	// Yielded is asked in the turn of ctx when a method has yielded: an error says that it must not stand
	// still there, because it has opened an atomic block in the turn.
	Yielded(ctx context.Context) error
	// Aside waits as wait does, without the turn of ctx as far as that may be given up. The error is wait's, or
	// says that the turn must not go on.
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

// stream is what does not depend on the type of the elements; Streams.mu guards it.
type stream struct {
	source anySource
	reader reader
	reads  int       // calls that ask for elements, or wait for them
	used   time.Time // when the last of them ended
	over   bool      // the method has returned
	takes  int64     // of the room
	barred bool      // its reader was revoked
}

// anySource is a *source of the types of its method.
type anySource interface {
	// joins says whether a call is answered without a turn of its own.
	joins(p pull) bool
	// end ends the stream, in the turn of ctx, in which a method that stands still in its yield ends.
	end(ctx context.Context, why error)
	// interrupt ends it where the method is at work: in the turn that it has, so that this needs none.
	interrupt(why error)
	// leave says that no more turns begin: from now on a method that nobody waits for is interrupted.
	leave()
}

// NewStreams returns no streams. One whose reader pauses for longer than pause, 0 standing for DefaultPause,
// is lost; then expire is called, on a goroutine of its own, and is to call Expire in a turn of the grain.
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

// read returns a stream, nil where there is none, for a call that leave ends.
func (s *Streams) read(id uint64) *stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.all[id]
	if n == nil || n.barred {
		return nil
	}
	n.reads++
	return n
}

// joins says whether a call is answered without a turn of its own.
func (s *Streams) joins(p pull) bool {
	s.mu.Lock()
	n := s.all[p.id]
	open := n != nil && !n.barred
	s.mu.Unlock()
	return open && n.source.joins(p)
}

// add keeps a stream, unless there is one of that id, which it returns, or there are too many. The call that has
// opened it reads it.
func (s *Streams) add(id uint64, n *stream) (*stream, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if had := s.all[id]; had != nil && had.barred {
		return nil, false
	} else if had != nil {
		had.reads++
		return had, true
	}
	if s.full(n.reader) || !s.Room.take(n.reader, n.takes) {
		return nil, false
	}
	n.reads, n.used = 1, time.Now()
	s.all[id] = n
	s.watch()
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

// leave ends a call at a stream, which is kept or not. One that is over, of which only the last batch is left, of
// that size, is kept where there is plenty of room.
func (s *Streams) leave(id uint64, n *stream, over, keep bool, size int) {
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
		s.Room.give(n.reader, n.takes-int64(size))
		n.takes = int64(size)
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
	s.Room.give(s.all[id].reader, s.all[id].takes)
	delete(s.all, id)
	for i, e := range s.ended {
		if e == id {
			s.ended = append(s.ended[:i], s.ended[i+1:]...)
			return
		}
	}
}

// watch sees to it that streams are lost in time; s.mu is held.
func (s *Streams) watch() {
	if s.timer == nil && len(s.all) > 0 {
		s.timer = time.AfterFunc(s.pause, s.look)
	}
}

// look forgets the streams that have ended some time ago, and has those ended that are not read.
func (s *Streams) look() {
	s.mu.Lock()
	s.timer = nil
	waits := s.pause
	var lost []*stream
	for id, n := range s.all {
		left := s.pause - time.Since(n.used)
		switch {
		case n.reads > 0:
		case left > 0:
			waits = min(waits, left)
		case n.over:
			s.remove(id)
		default:
			lost = append(lost, n)
		}
	}
	if len(s.all) > 0 {
		s.timer = time.AfterFunc(waits, s.look)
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
	errPaused = errors.New("its reader has paused for too long")
	errGone   = errors.New("its grain has left its silo, or was idle")
	errBarred = errors.New("the application has revoked its reader")
)

// Revoke ends the streams that a principal reads. No later call gets an element of them.
func (s *Streams) Revoke(principal string) {
	s.mu.Lock()
	var lost []*stream
	for _, n := range s.all {
		if n.reader == (reader{principal, true}) {
			n.barred, lost = true, append(lost, n)
		}
	}
	s.mu.Unlock()
	for _, n := range lost {
		n.source.interrupt(errBarred)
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
		if !n.over && n.reads == 0 && (n.barred || time.Since(n.used) >= s.pause) {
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
	s.all, s.ended = map[uint64]*stream{}, nil
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
	s.mu.Unlock()
	for _, n := range all {
		s.Room.give(n.reader, n.takes)
		n.source.end(context.Background(), errGone)
	}
}
