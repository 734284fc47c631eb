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
	// IdleTime is how long a copy is kept after its last reader has closed.
	IdleTime = 5 * time.Second
	// A set keeps at most maxIdle copies without readers, because each occupies a long-polling request at a replica. Together
	// they take at most maxIdleBytes, unless there is only one.
	maxIdle, maxIdleBytes = 64, 256 << 20
	// defaultLimit bounds the bytes of all copies of a set.
	defaultLimit = 4 << 30
)

// A Form is the decoded representation in which a copy keeps its variable. Its methods are called under the lock of the copy.
type Form interface {
	// Weigh estimates the memory that decoding a state of that size takes, or refuses the state. The state is nil if it has not
	// been fetched yet.
	Weigh(size int, state []byte) (bytes int, err error)
	// Join merges a delta or a state. With replace, the state replaces all earlier content. An error ends the copy.
	Join(delta []byte, replace bool) error
	// Flush returns what has changed since the last call, and the approximate size of that change. It returns nil if readers
	// would notice nothing. All readers get the same value, so they must not change it.
	Flush() (change any, bytes int)
	// Bytes estimates the memory that the decoded state takes.
	Bytes() int
}

// Key identifies a copy. Implementations of [Form] with the same name must be interchangeable.
type Key struct {
	Variable wire.ID
	Form     string
}

// Request specifies which copy a reader wants, and whose memory quota is charged for it.
type Request struct {
	Key
	// New returns an empty decoded state, which may outlive the reader.
	New func() Form
	// Hold charges memory to the quota of the principal named by Payer until release is called, or refuses the charge. It must not
	// block. If it is nil, nothing is charged.
	Hold  func(bytes int) (release func(), err error)
	Payer string
}

// Decode decodes a state for one read, outside any set. Like a copy, it first estimates and charges the state's
// memory. The quota is charged until release is called.
func (req Request) Decode(state []byte) (_ Form, release func(), _ error) {
	decoded := req.New()
	r := Reader{reserveMemory: req.Hold, account: &quotaAccount{release: func() {}}}
	bytes, err := decoded.Weigh(len(state), state)
	if err == nil {
		err = r.chargeQuota(bytes)
	}
	if err == nil {
		err = decoded.Join(state, false)
	}
	if err == nil {
		err = r.chargeQuota(decoded.Bytes())
	}

	if err != nil {
		r.account.release()
		return nil, nil, err
	}

	return decoded, r.account.release, nil
}

// ReadFunc is the method Read of a wire.Engine.
type ReadFunc = func(context.Context, wire.ID, func(wire.Object)) error

// Set is a collection of copies that readers share. Its methods may be called from any goroutine.
type Set struct {
	read    ReadFunc
	limit   int64
	private bool // the set has one reader, and keeps no idle copies
	ctx     context.Context
	cancel  context.CancelCauseFunc

	mu    sync.Mutex
	byKey map[Key]*sharedCopy // the copies that new readers may use
	idle  []*sharedCopy       // the oldest first
	bytes int64
	used  map[string]int64 // by principal: the bytes of the copies that it reads
}

// New returns an empty set, whose copies take at most limit bytes together, and the copies of one principal at most half of that.
// Zero means 4 GiB. Close it after use.
func New(read ReadFunc, limit int64) *Set {
	s := &Set{read: read, limit: cmp.Or(limit, defaultLimit), byKey: map[Key]*sharedCopy{}, used: map[string]int64{}}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	return s
}

// Private returns a set for one reader, which reads under ctx. It need not be closed.
func Private(ctx context.Context, read ReadFunc) *Set {
	return &Set{read: read, limit: defaultLimit, private: true, ctx: ctx, cancel: func(error) {}, byKey: map[Key]*sharedCopy{}, used: map[string]int64{}}
}

// Of returns the set that the readers of the wire.Engine e share. It returns nil if e has none, or if ctx requires more of a
// read than the nearest replica's current state.
func Of(ctx context.Context, e wire.Engine) *Set {
	node, shares := e.(interface{ Copies(context.Context) *Set })
	if !shares || wire.ConsistencyOf(ctx) != (wire.Consistency{}) || wire.BlockOf(ctx) != nil {
		return nil
	}
	return node.Copies(ctx)
}

// Close ends all copies, and makes their readers fail with cause. It does not wait for them.
func (s *Set) Close(cause error) { s.cancel(cause) }

// Has reports whether the set has a copy, or is loading it.
func (s *Set) Has(key Key) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byKey[key] != nil
}

// Open returns a reader of a copy that is as fresh as a read at the replica. It returns the errors of such a read, of
// Request.Hold and of the [Form], and a wire.ErrOverloaded if the set is full, or the principal would exceed half of the set's
// capacity. fetched is the total size of the states that Open has waited for. It is valid even if there is an error.
func (s *Set) Open(ctx context.Context, req Request) (_ *Reader, fetched int, _ error) {
	for mayRetire := true; ; {
		if err := cmp.Or(ctx.Err(), context.Cause(s.ctx)); err != nil {
			return nil, fetched, err
		}

		r := s.attach(req, false)
		requested, err := r.catchUp(ctx)
		r.copy.mu.Lock()
		retired := r.copy.retired && mayRetire
		fetched += r.fetched
		r.copy.mu.Unlock()

		if err == nil && !retired {
			return r, fetched, nil
		}

		r.Close()
		if err != nil && requested {
			return nil, fetched, err
		}

		mayRetire = mayRetire && !retired // Retry only once after a retired copy (sharedCopy.retired), because replicas may keep changing.
	}
}

// Follow is Open for a set that [Private] has returned, without waiting. The reader is woken when the copy is loaded. While no
// replica answers, the first read is retried like the later ones.
func (s *Set) Follow(req Request) *Reader { return s.attach(req, true) }

// attach adds a reader to a copy, and starts the copy if there is none. For retryFirstRead, see sharedCopy.run.
func (s *Set) attach(req Request, retryFirstRead bool) *Reader {
	s.mu.Lock()
	c := s.byKey[req.Key]
	isNew := c == nil
	if isNew {
		c = newSharedCopy(s, req)
		s.byKey[req.Key] = c
	}
	c.users++
	s.clearIdle(c)
	s.mu.Unlock()

	r := &Reader{copy: c, reserveMemory: req.Hold, wakeup: make(chan struct{}, 1)}
	c.addReader(r, req.Payer)
	if isNew {
		go c.run(retryFirstRead)
	}
	return r
}

// detach is called when a reader has closed.
func (s *Set) detach(c *sharedCopy) {
	s.mu.Lock()
	defer s.mu.Unlock()

	c.users--
	if c.users > 0 {
		return
	}

	if s.private || s.byKey[c.key] != c {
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

// trimIdle drops the oldest idle copies until the rest are within the limits. The caller holds mu.
func (s *Set) trimIdle() {
	var bytes int64
	for _, c := range s.idle {
		bytes += c.countedBytes
	}

	for len(s.idle) > maxIdle || len(s.idle) > 1 && bytes > maxIdleBytes {
		bytes -= s.idle[0].countedBytes
		s.drop(s.idle[0])
	}
}

// clearIdle takes a copy off the idle list, and stops its expiry timer. The caller holds mu.
func (s *Set) clearIdle(c *sharedCopy) {
	if c.expiry != nil {
		c.expiry.Stop()
		c.expiry, s.idle = nil, slices.DeleteFunc(s.idle, func(other *sharedCopy) bool { return other == c })
	}
}

// drop stops a copy, and removes it from the set. The caller holds mu.
func (s *Set) drop(c *sharedCopy) {
	if s.byKey[c.key] == c {
		delete(s.byKey, c.key)
	}

	s.clearIdle(c)
	s.bytes = s.bytes - c.countedBytes
	c.countedBytes = 0
	c.stop()
}

// retire prevents new readers from using a copy.
func (s *Set) retire(c *sharedCopy) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if c.users == 0 {
		s.drop(c)
	} else if s.byKey[c.key] == c {
		delete(s.byKey, c.key)
	}
}

// resize records the size of a copy. If the set is over its limit, resize drops idle copies, and if that is not enough, refuses
// to let the copy grow.
func (s *Set) resize(c *sharedCopy, bytes int) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	growth := int64(bytes) - c.countedBytes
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
	c.countedBytes = int64(bytes)
	return nil
}

// setAccountUsage sets the size with which a copy counts towards its principal's limit, which is half of the set's capacity,
// unless the current size is within 1/64 of bytes. The caller holds the lock of the copy.
func (s *Set) setAccountUsage(account *quotaAccount, id wire.ID, bytes int) error {
	if withinTolerance(account.usage, bytes) {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	used := s.used[account.name] + int64(bytes-account.usage)
	if bytes > account.usage && used > s.limit/2 {
		return fmt.Errorf("variable %.300v does not fit into the %d MiB that this node has for the watches and queries of one principal. "+
			"Close some of them, or raise the silo's MemoryLimit: %w: %w", id, s.limit/2>>20, wire.ErrOverloaded, wire.ErrNotExecuted)
	}

	account.usage = bytes
	s.used[account.name] = used
	if used == 0 {
		delete(s.used, account.name)
	}

	return nil
}
