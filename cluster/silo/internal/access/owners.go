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

// owners remembers whose client numbers are, as the ledger says: each call of a client is looked at. A number has one
// owner for ever. It allocates nothing: small objects that outlive their clients would each pin a page of the heap.
type owners [1024]owned

type owned struct {
	mu        sync.Mutex
	set       bool
	client    uint64
	principal string // who has used it last, and may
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
	known.set, known.client, known.principal = true, client, principal
}

// MayUse says why the ids of a client number are none of a principal's. Who knows such an id could have the reply that is
// kept for it, or end the block.
func (s *Policy) MayUse(ctx context.Context, principal string, client uint64) error {
	if s.owners.has(client, principal) {
		return nil
	}
	by, err := s.ownerOf(ctx, client)
	if err != nil {
		return err
	}
	if by != (commit.Owner{}) && by != commit.OwnerOf(principal) {
		return fmt.Errorf("the ids that begin with %d are those of another principal: %w", client, wire.ErrDenied)
	}
	s.owners.put(client, principal)
	return nil
}

// MayAsk is MayUse for a client that asks what became of a block or a call. It may ask about any block that a silo has
// begun, because one that was begun for it is such a block.
func (s *Policy) MayAsk(ctx context.Context, principal string, client uint64) error {
	if by, _ := s.Ledger.Owner(client); by == commit.Blocks {
		return nil
	}
	return s.MayUse(ctx, principal, client)
}

// ownerOf asks the ledger. The client may have its number from a silo that is ahead of this one, however far: what this
// silo does not know is not denied.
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

// ownerTime is for how long a question waits for the ledger here, and ownersBehind how many clients that may lack at most
// for it to wait at all.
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
