package calling

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Clients by WebSocket (package remote) and the visitors of Silo.API (package gateway) get their ids here. The first id
// needs the ledger, which gives out a number; further ids count up under it. The series also tracks which ids are answered:
// nobody will ask for their outcomes. Requests tell the ledger how far that is so (Answered), and it forgets those outcomes.

const (
	// window is how far back in its own sequence a client may ask the ledger for outcomes. A series that has an
	// unanswered id so far back is replaced.
	window = 1 << 15
	// registerTime is how long a call waits for a number, and for how long calls go without ids if there was none.
	// Most grains need no ledger.
	registerTime = 2 * time.Second
)

// Registrar is a session through which a [Series] gets its numbers.
type Registrar interface {
	Identity() Identity
	// Register gets a number from the ledger, and returns the id before its first.
	Register(context.Context) (wire.BlockID, error)
	// Context ends with the session.
	Context() context.Context
}

// Identity says whose ids a session may use.
type Identity struct{ Cluster, Principal string }

// Series names calls and blocks. The ledger gives a number to a principal, so an id holds in every session of that
// principal, at any silo.
type Series struct {
	getting chan struct{} // one: held while a number is asked for

	mu      sync.Mutex
	of      Identity            // to whom the number was given
	number  uint64              // 0 for none
	last    uint64              // the sequence number of the newest id
	upTo    uint64              // all up to here are answered
	beyond  map[uint64]struct{} // answered, after upTo
	waited  time.Duration       // for a number, by callers whose time ran out
	without time.Time           // until when calls do not wait for a number
}

// NewSeries returns a series that has no number yet.
func NewSeries() *Series { return &Series{getting: make(chan struct{}, 1)} }

// take returns the next id, or zero if a number is needed first.
func (s *Series) take(n Registrar) wire.BlockID {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.number == 0 || s.of != n.Identity() || s.last >= s.upTo+window {
		return wire.BlockID{}
	}

	s.last++
	return wire.BlockID{Client: s.number, Seq: s.last}
}

// HasNumber says whether the ledger has given the series a number.
func (s *Series) HasNumber() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.number != 0
}

// Next returns a new id.
func (s *Series) Next(ctx context.Context, n Registrar) (wire.BlockID, error) {
	if id := s.take(n); !id.IsZero() {
		return id, nil
	}

	select {
	case s.getting <- struct{}{}:
		defer func() { <-s.getting }()
	case <-ctx.Done():
		return wire.BlockID{}, fmt.Errorf("getting a number from the ledger: %w", ctx.Err())
	}

	if id := s.take(n); !id.IsZero() {
		return id, nil
	}

	began := time.Now()
	before, err := n.Register(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()

	if err != nil {
		if ctx.Err() != nil {
			s.waited += time.Since(began)
		}
		return wire.BlockID{}, fmt.Errorf("getting a number from the ledger: %w", err)
	}

	s.waited = 0
	s.of = n.Identity()
	s.number = before.Client
	s.last = before.Seq + 1
	s.upTo = before.Seq
	s.beyond = map[uint64]struct{}{}

	return wire.BlockID{Client: s.number, Seq: s.last}, nil
}

// OfCall returns the id of a new call, or zero if the ledger does not answer. Nobody can ask about such a call.
func (s *Series) OfCall(ctx context.Context, n Registrar) wire.BlockID {
	id := s.take(n)
	if !id.IsZero() {
		return id
	}

	s.mu.Lock()
	without := time.Now().Before(s.without)
	s.mu.Unlock()

	if without {
		return id
	}

	short, cancel := context.WithTimeout(ctx, registerTime)
	defer cancel()

	id, err := s.Next(short, n)
	// An ended session and an overloaded silo do not show that the ledger is down, so the next call asks again.
	if err == nil || n.Context().Err() != nil || errors.Is(err, wire.ErrOverloaded) {
		return id
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if ctx.Err() == nil || s.waited >= registerTime { // calls with short deadlines would otherwise all fail
		s.without = time.Now().Add(registerTime)
	}

	return id
}

// Answered returns the sequence number up to which all ids with the number of id are answered. It is 0 if the series has
// another number by now.
func (s *Series) Answered(id wire.BlockID) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()

	if id.Client != s.number {
		return 0
	}

	return s.upTo
}

// Answer implements IDs.
func (s *Series) Answer(id wire.BlockID) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if id.IsZero() || id.Client != s.number || id.Seq <= s.upTo || id.Seq > s.last {
		return
	}

	s.beyond[id.Seq] = struct{}{}
	for {
		if _, ok := s.beyond[s.upTo+1]; !ok {
			return
		}
		s.upTo++
		delete(s.beyond, s.upTo)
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

// End gives the number up if all its ids are answered, and returns it: the ledger may forget it. Otherwise it returns 0.
func (s *Series) End(of Identity) (number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.upTo == s.last && s.of == of {
		number = s.number
		s.number = 0
	}

	return number
}
