package remote

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// window is how far back in its own sequence a client may ask the ledger for outcomes. A series that has an
	// unanswered id so far back is replaced.
	window = 1 << 15
	// registerTime is how long a call waits for a number, and for how long calls go without ids if there was none.
	// Most grains need no ledger.
	registerTime = 2 * time.Second
)

// ids names calls and blocks. The ledger gives a number to a principal, so an id holds in every session of that
// principal, at any silo.
type ids struct {
	getting chan struct{} // one: held while a number is asked for

	mu      sync.Mutex
	of      identity
	number  uint64 // 0 for none
	last    uint64
	upTo    uint64              // all up to here are answered
	beyond  map[uint64]struct{} // answered, after upTo
	without time.Time           // until when calls do not wait for a number
}

// take returns the next id, or zero if a number is needed first.
func (s *ids) take(n *line) wire.BlockID {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.number == 0 || s.of != n.identity() || s.last >= s.upTo+window {
		return wire.BlockID{}
	}
	s.last++
	return wire.BlockID{Client: s.number, Seq: s.last}
}

// next returns a new id.
func (s *ids) next(ctx context.Context, n *line) (wire.BlockID, error) {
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
	reply, err := n.ask(ctx, session.ServiceLedger, session.Calls, &protocol.Request{Op: protocol.Register})
	if err == nil {
		err = reply.Error
	}
	if err != nil {
		return wire.BlockID{}, fmt.Errorf("getting a number from the ledger: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.of, s.number, s.last, s.upTo, s.beyond = n.identity(), reply.Number, reply.Trail+1, reply.Trail, map[uint64]struct{}{}
	return wire.BlockID{Client: s.number, Seq: s.last}, nil
}

// ofCall returns the id of a new call, or zero if the ledger does not answer. Nobody can ask about such a call.
func (s *ids) ofCall(ctx context.Context, n *line) wire.BlockID {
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
	id, err := s.next(short, n)
	if err != nil && ctx.Err() == nil && n.isUp() && !errors.Is(err, wire.ErrOverloaded) {
		s.mu.Lock()
		s.without = time.Now().Add(registerTime)
		s.mu.Unlock()
	}
	return id
}

// answered returns up to where the ledger may forget the ids that begin as id does.
func (s *ids) answered(id wire.BlockID) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id.Client != s.number {
		return 0
	}
	return s.upTo
}

// Answer implements calling.IDs.
func (s *ids) Answer(id wire.BlockID) {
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

// Gone implements calling.IDs.
func (s *ids) Gone(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.number == number {
		s.number = 0
	}
}

// end lets the ledger forget the number, if all its ids are answered.
func (s *ids) end(n *line) {
	s.mu.Lock()
	number, over := s.number, s.number != 0 && s.upTo == s.last && s.of == n.identity()
	if over {
		s.number = 0
	}
	s.mu.Unlock()
	if !over {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	// If the ledger does not hear this, it forgets the number later.
	_, _ = n.ask(ctx, session.ServiceLedger, session.Calls, &protocol.Request{Op: protocol.End, ID: wire.BlockID{Client: number}})
}

// Outcome implements wire.Engine.
func (e *engine) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	if id.IsZero() {
		return 0, errors.New("txn: the zero ID names no atomic block")
	}
	reply, err := e.ask(ctx, session.ServiceLedger, session.Calls, &protocol.Request{Op: protocol.Outcome, ID: id}, true)
	if err != nil {
		return 0, fmt.Errorf("asking for the outcome of atomic block %v: %w", id, err)
	}
	return wire.Outcome(reply.Number), reply.Error
}
