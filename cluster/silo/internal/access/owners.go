package access

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file keeps a principal from using the ids of another. The id of a call or a block begins with a client number, and
// ledger 0 records which principal got each number. The handlers of clients' requests ask here, on any goroutine.

// owners caches which principal may use a client number, because each call of a client is checked. A number has one owner
// for ever, so no entry gets stale. The cache is a fixed array: small objects that outlive their clients would each pin a
// page of the heap.
type owners [1024]owned

type owned struct {
	mu        sync.Mutex
	set       bool
	client    uint64
	principal string // the last that was allowed to use the number
}

func (o *owners) at(client uint64) *owned { return &o[client%uint64(len(o))] }

func (o *owners) has(client uint64, principal string) bool {
	known := o.at(client)
	known.mu.Lock()
	defer known.mu.Unlock()
	return known.set && known.client == client && known.principal == principal
}

func (o *owners) put(client uint64, principal string) {
	known := o.at(client)
	known.mu.Lock()
	defer known.mu.Unlock()

	known.set = true
	known.client = client
	known.principal = principal
}

// MayUse returns an error unless a principal may use the ids that begin with a client number. Whoever uses another's id
// could get the reply that is kept for it, or end its block.
func (s *Policy) MayUse(ctx context.Context, principal string, client uint64) error {
	if s.owners.has(client, principal) {
		return nil
	}

	by, err := s.ownerOf(ctx, client)
	if err != nil {
		return err
	}

	// The zero Owner stands for everybody.
	if by != (commit.Owner{}) && by != commit.OwnerOf(principal) {
		return fmt.Errorf("the ids that begin with %d are those of another principal: %w", client, wire.ErrDenied)
	}

	s.owners.put(client, principal)
	return nil
}

// MayAsk is MayUse for a client that asks what became of a block or a call. A client may ask about any block that a silo has
// begun, because silos begin blocks for clients. The numbers of those blocks have the owner commit.Blocks.
func (s *Policy) MayAsk(ctx context.Context, principal string, client uint64) error {
	if by, _ := s.Ledger.Owner(client); by == commit.Blocks {
		return nil
	}
	return s.MayUse(ctx, principal, client)
}

// ownerOf asks this silo's replica of the ledger. The client may have its number from a silo that is ahead of this one. So
// an unknown number is waited for, and then yields an error that allows a retry. It is never denied.
func (s *Policy) ownerOf(ctx context.Context, client uint64) (commit.Owner, error) {
	ctx, cancel := context.WithTimeout(ctx, ownerTime)
	defer cancel()

	unknown := fmt.Errorf("silo %s does not know yet whose the ids are that begin with %d: %w", s.Self.Addr, client, wire.ErrNotExecuted)
	for pause := time.Millisecond; ; pause = backoff.Next(pause, ownerTime) {
		switch by, next := s.Ledger.Owner(client); {
		case client < next:
			return by, nil
		case client-next > ownersBehind:
			return commit.Owner{}, unknown
		}

		if !backoff.Sleep(ctx, pause) {
			return commit.Owner{}, unknown
		}
	}
}

// ownerTime is how long ownerOf waits for this silo's replica. It does not wait at all for a number that is more than
// ownersBehind ahead of the replica.
const (
	ownerTime    = 2 * time.Second
	ownersBehind = 1 << 16
)

// IsOthers says whether this silo knows that the ids of a client number are another principal's.
func (s *Policy) IsOthers(principal string, client uint64) bool {
	if s.owners.has(client, principal) {
		return false
	}
	by, _ := s.Ledger.Owner(client)
	return by != (commit.Owner{}) && by != commit.OwnerOf(principal)
}
