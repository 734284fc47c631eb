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

// This file keeps a principal from using the ids of another. The id of a call or a transaction begins with a client number, and
// ledger 0 records which principal got each number. The handlers of clients' requests call these methods, on any goroutine.

// ownerCache caches which principal may use a client number, because each call of a client is checked. A number has one owner
// forever, so no entry becomes stale. The cache is a fixed array: small objects that outlive their clients would each pin a page
// of the heap.
type ownerCache [1024]ownerEntry

type ownerEntry struct {
	mu        sync.Mutex
	isSet     bool
	client    uint64
	principal string // the last principal that was allowed to use the number
}

func (o *ownerCache) entryFor(client uint64) *ownerEntry { return &o[client%uint64(len(o))] }

func (o *ownerCache) has(client uint64, principal string) bool {
	entry := o.entryFor(client)
	entry.mu.Lock()
	defer entry.mu.Unlock()
	return entry.isSet && entry.client == client && entry.principal == principal
}

func (o *ownerCache) put(client uint64, principal string) {
	entry := o.entryFor(client)
	entry.mu.Lock()
	defer entry.mu.Unlock()

	entry.isSet = true
	entry.client = client
	entry.principal = principal
}

// MayUse returns an error unless a principal may use the ids that begin with a client number. A client that used another
// principal's id could get the reply that is cached for that id, or end its transaction.
func (s *Policy) MayUse(ctx context.Context, principal string, client uint64) error {
	if s.owners.has(client, principal) {
		return nil
	}

	owner, err := s.ownerOf(ctx, client)
	if err != nil {
		return err
	}

	// The zero Owner means that any principal may use the number.
	if owner != (commit.Owner{}) && owner != commit.OwnerOf(principal) {
		return fmt.Errorf("the ids that begin with %d are those of another principal: %w", client, wire.ErrDenied)
	}

	s.owners.put(client, principal)
	return nil
}

// MayAsk is MayUse for a client that asks for the outcome of a transaction or a call. A client may ask about any transaction that
// a silo has begun, because silos begin transactions for clients. The numbers of those transactions have the reserved owner
// commit.Blocks.
func (s *Policy) MayAsk(ctx context.Context, principal string, client uint64) error {
	if owner, _ := s.Ledger.Owner(client); owner == commit.Blocks {
		return nil
	}
	return s.MayUse(ctx, principal, client)
}

// ownerOf looks up the owner of a client number in this silo's replica of the ledger. The client may have its number from a silo
// that is ahead of this one. So ownerOf waits for an unknown number, and then returns an error that allows a retry. It never
// denies an unknown number.
func (s *Policy) ownerOf(ctx context.Context, client uint64) (commit.Owner, error) {
	ctx, cancel := context.WithTimeout(ctx, ownerTimeout)
	defer cancel()

	errUnknown := fmt.Errorf("silo %s does not know yet who owns the ids that begin with %d: %w", s.Self.Addr, client, wire.ErrNotExecuted)
	for delay := time.Millisecond; ; delay = backoff.Next(delay, ownerTimeout) {
		switch owner, next := s.Ledger.Owner(client); {
		case client < next:
			return owner, nil
		case client-next > maxOwnerLag:
			return commit.Owner{}, errUnknown
		}

		if !backoff.Sleep(ctx, delay) {
			return commit.Owner{}, errUnknown
		}
	}
}

// ownerTimeout is how long ownerOf waits for this silo's replica. It does not wait at all for a number that is more than
// maxOwnerLag ahead of the replica.
const (
	ownerTimeout = 2 * time.Second
	maxOwnerLag  = 1 << 16
)

// IsOthers reports whether this silo knows that the ids of a client number are another principal's.
func (s *Policy) IsOthers(principal string, client uint64) bool {
	if s.owners.has(client, principal) {
		return false
	}
	owner, _ := s.Ledger.Owner(client)
	return owner != (commit.Owner{}) && owner != commit.OwnerOf(principal)
}
