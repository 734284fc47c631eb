package calling

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// WebSocket clients (package remote) and the users of Silo.API (package gateway) get the ids of their calls and transactions here.
// The first id needs the ledger, which assigns a client number. Further ids only increment the sequence number. The series also
// tracks which ids are acknowledged, which means that their outcomes will not be queried. Each request tells the ledger up to which
// sequence number that is true (Answered), and the ledger forgets those outcomes.

const (
	// window is how far back in its own sequence a client may ask the ledger for outcomes. A series that has an unacknowledged id
	// that far back gets a new client number.
	window = 1 << 15
	// registerTimeout is how long a call waits for a client number. If none arrives, calls are made without ids for the same
	// duration, because most grains do not need the ledger.
	registerTimeout = 2 * time.Second
)

// Registrar is a session through which a [Series] gets its client numbers.
type Registrar interface {
	Identity() Identity
	// Register gets a client number from the ledger, and returns the id that precedes the first usable id.
	Register(context.Context) (wire.BlockID, error)
	// Context returns a context that ends with the session.
	Context() context.Context
}

// Identity identifies the owner of the ids that a session may use.
type Identity struct{ Cluster, Principal string }

// Series generates the ids of calls and transactions. The ledger assigns a client number to a principal, so an id is valid in
// every session of that principal, on any silo.
type Series struct {
	registering chan struct{} // capacity 1: a lock that is held while a client number is requested

	mu         sync.Mutex
	owner      Identity            // to whom the client number was assigned
	number     uint64              // the client number; 0 for none
	last       uint64              // the sequence number of the newest id
	ackedUpTo  uint64              // all ids up to this sequence number are acknowledged
	ackedAbove map[uint64]struct{} // the acknowledged sequence numbers above ackedUpTo
	waited     time.Duration       // time spent waiting for a client number by callers whose context ended
	skipUntil  time.Time           // until this time, calls do not wait for a client number
}

// NewSeries returns a series that has no client number yet.
func NewSeries() *Series { return &Series{registering: make(chan struct{}, 1)} }

// nextID returns the next id, or zero if a client number is needed first.
func (s *Series) nextID(registrar Registrar) wire.BlockID {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.number == 0 || s.owner != registrar.Identity() || s.last >= s.ackedUpTo+window {
		return wire.BlockID{}
	}

	s.last++
	return wire.BlockID{Client: s.number, Seq: s.last}
}

// HasNumber reports whether the ledger has assigned a client number to the series.
func (s *Series) HasNumber() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.number != 0
}

// Next returns a new id.
func (s *Series) Next(ctx context.Context, registrar Registrar) (wire.BlockID, error) {
	if id := s.nextID(registrar); !id.IsZero() {
		return id, nil
	}

	select {
	case s.registering <- struct{}{}:
		defer func() { <-s.registering }()
	case <-ctx.Done():
		return wire.BlockID{}, fmt.Errorf("getting a client number from the ledger: %w", ctx.Err())
	}

	if id := s.nextID(registrar); !id.IsZero() {
		return id, nil
	}

	start := time.Now()
	base, err := registrar.Register(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()

	if err != nil {
		if ctx.Err() != nil {
			s.waited += time.Since(start)
		}
		return wire.BlockID{}, fmt.Errorf("getting a client number from the ledger: %w", err)
	}

	s.waited = 0
	s.owner = registrar.Identity()
	s.number = base.Client
	s.last = base.Seq + 1
	s.ackedUpTo = base.Seq
	s.ackedAbove = map[uint64]struct{}{}

	return wire.BlockID{Client: s.number, Seq: s.last}, nil
}

// OfCall returns the id for a new call, or zero if the ledger does not respond. The outcome of a call without an id cannot be
// queried.
func (s *Series) OfCall(ctx context.Context, registrar Registrar) wire.BlockID {
	id := s.nextID(registrar)
	if !id.IsZero() {
		return id
	}

	s.mu.Lock()
	skip := time.Now().Before(s.skipUntil)
	s.mu.Unlock()

	if skip {
		return id
	}

	registerCtx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()

	id, err := s.Next(registerCtx, registrar)
	// An ended session and an overloaded silo do not show that the ledger is down, so the next call asks again.
	if err == nil || registrar.Context().Err() != nil || errors.Is(err, wire.ErrOverloaded) {
		return id
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if ctx.Err() == nil || s.waited >= registerTimeout { // calls with short deadlines would otherwise all fail
		s.skipUntil = time.Now().Add(registerTimeout)
	}

	return id
}

// Answered returns the sequence number up to which all ids with the client number of id are acknowledged. It returns 0 if the
// series has a different client number by now.
func (s *Series) Answered(id wire.BlockID) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()

	if id.Client != s.number {
		return 0
	}

	return s.ackedUpTo
}

// Answer implements IDs.
func (s *Series) Answer(id wire.BlockID) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if id.IsZero() || id.Client != s.number || id.Seq <= s.ackedUpTo || id.Seq > s.last {
		return
	}

	s.ackedAbove[id.Seq] = struct{}{}
	for {
		if _, ok := s.ackedAbove[s.ackedUpTo+1]; !ok {
			return
		}
		s.ackedUpTo++
		delete(s.ackedAbove, s.ackedUpTo)
	}
}

// Gone implements IDs.
func (s *Series) Gone(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.number == number {
		s.number = 0
	}
}

// End gives up the client number if all its ids are acknowledged, and returns it so that the ledger may forget it. Otherwise it
// returns 0.
func (s *Series) End(owner Identity) (number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.ackedUpTo == s.last && s.owner == owner {
		number = s.number
		s.number = 0
	}

	return number
}
