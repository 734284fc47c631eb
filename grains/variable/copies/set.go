package copies

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// IdleTime is how long a copy stays after its last reader.
	IdleTime = 5 * time.Second
	// A set keeps at most maxIdle copies without readers, because each occupies a waiting request at a replica. They take at
	// most maxIdleBytes, unless there is only one.
	maxIdle, maxIdleBytes = 64, 256 << 20
	// defaultLimit bounds the bytes of all copies of a set.
	defaultLimit = 4 << 30
)

// A Form is what a copy makes of its variable. Its methods are called under the lock of the copy.
type Form interface {
	// Weigh estimates the memory that decoding a state of that size takes, or refuses the state. The state is nil if it has not
	// been fetched yet.
	Weigh(size int, state []byte) (bytes int, err error)
	// Join merges a delta or a state. With replace, the state takes the place of all that came before. An error ends the copy.
	Join(delta []byte, replace bool) error
	// Flush returns what has changed since the last call, and about its size. It returns nil if readers would notice nothing.
	// All readers get the same value, so they must not change it.
	Flush() (change any, bytes int)
	// Bytes estimates the memory that the form takes.
	Bytes() int
}

// Key names a copy. Forms with the same name must be interchangeable.
type Key struct {
	Variable wire.ID
	Form     string
}

// Request says which copy a reader wants, and who pays for it.
type Request struct {
	Key
	// New returns an empty form. The form may outlive the reader.
	New func() Form
	// Hold charges memory to Payer until release, or refuses it. It must not wait. If it is nil, nobody pays.
	Hold  func(bytes int) (release func(), err error)
	Payer string
}

// Decode returns the form of a state for one read, outside any set. Like a copy, it weighs and charges the state first. The payer
// is charged until release.
func (req Request) Decode(state []byte) (_ Form, release func(), _ error) {
	form := req.New()
	r := Reader{hold: req.Hold, payer: &payer{release: func() {}}}
	bytes, err := form.Weigh(len(state), state)
	if err == nil {
		err = r.pay(bytes)
	}
	if err == nil {
		err = form.Join(state, false)
	}
	if err == nil {
		err = r.pay(form.Bytes())
	}

	if err != nil {
		r.payer.release()
		return nil, nil, err
	}

	return form, r.payer.release, nil
}

// ReadFunc is the method Read of a wire.Engine.
type ReadFunc = func(context.Context, wire.ID, func(wire.Object)) error

// Set is the copies that some readers share. Its methods may be called from any goroutine.
type Set struct {
	read    ReadFunc
	limit   int64
	private bool // it has one reader, and keeps no idle copy
	life    context.Context
	end     context.CancelCauseFunc

	mu    sync.Mutex
	all   map[Key]*shared // those that new readers may use
	idle  []*shared       // the oldest first
	bytes int64
	used  map[string]int64 // by payer: the bytes of the copies that it reads
}

// New returns an empty set, whose copies take at most limit bytes together, and those of one payer half of that. Zero means 4 GiB.
// Close it after use.
func New(read ReadFunc, limit int64) *Set {
	s := &Set{read: read, limit: cmp.Or(limit, defaultLimit), all: map[Key]*shared{}, used: map[string]int64{}}
	s.life, s.end = context.WithCancelCause(context.Background())
	return s
}

// Private returns a set for one reader, which reads under ctx. It need not be closed.
func Private(ctx context.Context, read ReadFunc) *Set {
	return &Set{read: read, limit: defaultLimit, private: true, life: ctx, end: func(error) {}, all: map[Key]*shared{}, used: map[string]int64{}}
}

// Of returns the set that the readers of an engine share. It returns nil if the engine has none, or if ctx requires more of a
// read than the nearest replica's present state.
func Of(ctx context.Context, e wire.Engine) *Set {
	node, shares := e.(interface{ Copies(context.Context) *Set })
	if !shares || wire.ConsistencyOf(ctx) != (wire.Consistency{}) || wire.BlockOf(ctx) != nil {
		return nil
	}
	return node.Copies(ctx)
}

// Close ends all copies, and gives their readers an error. It does not wait for them.
func (s *Set) Close(why error) { s.end(why) }

// Has says whether the set has a copy, or is loading it.
func (s *Set) Has(key Key) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[key] != nil
}

// Open returns a reader of a copy that is as fresh as a read at the replica. Its errors are those of such a read, of
// Request.Hold and of the form, and a wire.ErrOverloaded if the set or the payer's half of it is full. Fetched is the size of the
// states that it has waited for, also with an error.
func (s *Set) Open(ctx context.Context, req Request) (_ *Reader, fetched int, _ error) {
	for mayRetire := true; ; {
		if err := cmp.Or(ctx.Err(), context.Cause(s.life)); err != nil {
			return nil, fetched, err
		}

		r := s.attach(req, false)
		asked, err := r.catchUp(ctx)
		r.of.mu.Lock()
		retired := r.of.retired && mayRetire
		fetched += r.fetched
		r.of.mu.Unlock()

		if err == nil && !retired {
			return r, fetched, nil
		}

		r.Close()
		if err != nil && asked {
			return nil, fetched, err
		}

		mayRetire = mayRetire && !retired // Once is enough: replicas may keep changing.
	}
}

// Follow is Open for a private set, without waiting. The reader is woken when the copy is loaded. While no replica answers,
// the first read is retried like the later ones.
func (s *Set) Follow(req Request) *Reader { return s.attach(req, true) }

// attach adds a reader to a copy, which it starts if there is none.
func (s *Set) attach(req Request, patient bool) *Reader {
	s.mu.Lock()
	c := s.all[req.Key]
	isNew := c == nil
	if isNew {
		c = newShared(s, req)
		s.all[req.Key] = c
	}
	c.users++
	s.notIdle(c)
	s.mu.Unlock()

	r := &Reader{of: c, hold: req.Hold, woken: make(chan struct{}, 1)}
	c.add(r, req.Payer)
	if isNew {
		go c.run(patient)
	}
	return r
}

// detach is called when a reader has left.
func (s *Set) detach(c *shared) {
	s.mu.Lock()
	defer s.mu.Unlock()

	c.users--
	if c.users > 0 {
		return
	}

	if s.private || s.all[c.key] != c {
		s.drop(c)
		return
	}

	var expiry *time.Timer
	expiry = time.AfterFunc(IdleTime, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if c.expiry == expiry {
			s.drop(c)
		}
	})

	c.expiry, s.idle = expiry, append(s.idle, c)
	s.trimIdle()
}

// trimIdle drops the oldest idle copies beyond their bounds. Here and in the next two, the caller holds mu.
func (s *Set) trimIdle() {
	var bytes int64
	for _, c := range s.idle {
		bytes += c.counted
	}

	for len(s.idle) > maxIdle || len(s.idle) > 1 && bytes > maxIdleBytes {
		bytes -= s.idle[0].counted
		s.drop(s.idle[0])
	}
}

func (s *Set) notIdle(c *shared) {
	if c.expiry != nil {
		c.expiry.Stop()
		c.expiry, s.idle = nil, slices.DeleteFunc(s.idle, func(other *shared) bool { return other == c })
	}
}

// drop stops a copy, and forgets it.
func (s *Set) drop(c *shared) {
	if s.all[c.key] == c {
		delete(s.all, c.key)
	}

	s.notIdle(c)
	s.bytes = s.bytes - c.counted
	c.counted = 0
	c.stop()
}

// retire keeps new readers away from a copy.
func (s *Set) retire(c *shared) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if c.users == 0 {
		s.drop(c)
	} else if s.all[c.key] == c {
		delete(s.all, c.key)
	}
}

// count sets the size of a copy. To make room it drops idle copies, and then refuses to let the copy grow.
func (s *Set) count(c *shared, bytes int) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	growth := int64(bytes) - c.counted
	for growth > 0 && s.bytes+growth > s.limit && len(s.idle) > 0 && c.ctx.Err() == nil {
		s.drop(s.idle[0])
	}

	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	if growth > 0 && s.bytes+growth > s.limit {
		return fmt.Errorf("variable %.300v does not fit into the %d MiB that this node has for watches and queries. "+
			"Try again later, or at another silo: %w: %w", c.key.Variable, s.limit>>20, wire.ErrOverloaded, wire.ErrNotExecuted)
	}

	s.bytes = s.bytes + growth
	c.counted = int64(bytes)
	return nil
}

// allot sets how much a copy counts towards its payer's half of the set, unless that is within a 64th of bytes. The caller holds the
// lock of the copy.
func (s *Set) allot(p *payer, id wire.ID, bytes int) error {
	if isClose(p.allotted, bytes) {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	used := s.used[p.name] + int64(bytes-p.allotted)
	if bytes > p.allotted && used > s.limit/2 {
		return fmt.Errorf("variable %.300v does not fit into the %d MiB that this node has for the watches and queries of one principal. "+
			"Close some of them, or raise the silo's MemoryLimit: %w: %w", id, s.limit/2>>20, wire.ErrOverloaded, wire.ErrNotExecuted)
	}

	p.allotted = bytes
	s.used[p.name] = used
	if used == 0 {
		delete(s.used, p.name)
	}

	return nil
}
