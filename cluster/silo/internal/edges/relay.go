package edges

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo that is cut off from the ledger's leader applies no revocations of other regions, but its sessions still get changes
// from replicas on other silos. So each silo relays the revocations that it applies to all other silos. A silo that is behind
// executes them early, that is, before its own ledger has applied them. It then allows none of the reads that they affect until
// its ledger has caught up, because its authorization hooks may not see the write that has removed the permission.
//
// The ledger does not wait for the relay, because otherwise one slow silo would delay all transactions. So a change that arrives
// in the region together with a revocation can still reach such a session first.

const (
	// relayQueueSize is how many commands may wait for the goroutine that sends them. Further commands are dropped, and the other
	// silos get those revocations from the ledger.
	relayQueueSize = 256
	// maxRelayed is the maximum number of revocations in one command.
	maxRelayed = 256
	// ledgerWaitTimeout is how long a read waits for the ledger. The session then asks again.
	ledgerWaitTimeout = time.Second
)

// startRelay starts the goroutine that sends the commands that relay queues, until the incarnation ends.
func (s *Edges) startRelay() {
	life := s.Hosts.Life
	s.toRelay = make(chan []byte, relayQueueSize)
	life.Go(func() {
		var wg sync.WaitGroup
		defer wg.Wait()

		for {
			select {
			case command := <-s.toRelay:
				wg.Go(func() {
					ctx, cancel := link.Bounded(life.Context())
					defer cancel()
					_ = s.sendCommandToOthers(ctx, command) // A silo that does not answer gets no changes from this one either.
				})
			case <-life.Done():
				return
			}
		}
	})
}

// relay passes on the revocations of one entry of ledger 0. It does not block.
func (s *Edges) relay(pos uint64, revocations []revocation) {
	for batch := range slices.Chunk(revocations, maxRelayed) {
		var record []byte
		for _, r := range batch {
			record = append(record, r.encode()...)
		}

		select {
		case s.toRelay <- link.Revocation{Order: commandRelayed, About: wire.NewID(strconv.FormatUint(pos, 10), string(record))}.Append(nil):
		default:
		}
	}
}

// executeRelayed executes a commandRelayed. FSM.Drained is the position up to which this silo has applied ledger 0, including its
// changes to variables.
func (s *Edges) executeRelayed(subject wire.ID) error {
	pos, err := strconv.ParseUint(subject.Kind(), 10, 64)
	if err != nil || pos <= s.Hosts.Ledgers.FSM.Drained() {
		return err
	}

	var revocations []revocation
	for _, element := range elementsOf([]byte(subject.Key())) {
		revocations = append(revocations, decodeRevocation(element))
	}

	s.earlyRevocations.add(pos, revocations, s.Hosts.Ledgers.FSM.Drained())
	s.executeRevocations(revocations)
	return nil
}

// afterRelayed wraps a hook, so that it is called only once this silo's ledger has applied the relayed revocations that affect a
// read.
func (s *Edges) afterRelayed(hook func(context.Context, wire.Reading) error) func(context.Context, wire.Reading) error {
	if hook == nil {
		return nil
	}

	return func(ctx context.Context, r wire.Reading) error {
		if pos := s.earlyRevocations.position(r, s.Hosts.Ledgers.FSM.Drained()); pos != 0 {
			waitCtx, cancel := context.WithTimeout(ctx, ledgerWaitTimeout)
			defer cancel()
			if s.LedgerLog.WaitApplied(waitCtx, pos) != nil {
				return fmt.Errorf("the silo has yet to apply a revocation of another region. Try again, or at another silo: %w", wire.ErrNotExecuted)
			}
		}

		return hook(ctx, r)
	}
}

// earlyRevocations has the positions in ledger 0 of the revocations that were executed early.
type earlyRevocations struct {
	mu                   sync.Mutex
	latest               uint64
	allPrincipals, views uint64            // A recheck of a variable concerns the views over it too.
	principals, kinds    map[uint64]uint64 // by their gateway.HashOf
}

// add records revocations that were executed early. It first forgets the earlier revocations if the ledger has applied them all.
func (e *earlyRevocations) add(pos uint64, revocations []revocation, applied uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.latest <= applied {
		e.principals = map[uint64]uint64{}
		e.kinds = map[uint64]uint64{}
	}

	e.latest = max(e.latest, pos)
	for _, r := range revocations {
		switch r.Order {
		case OrderEndSessions:
			e.principals[r.Key] = max(e.principals[r.Key], pos)
		case OrderRecheck:
			e.kinds[r.Kind], e.views = max(e.kinds[r.Kind], pos), max(e.views, pos)
		default:
			e.allPrincipals = max(e.allPrincipals, pos)
		}
	}
}

// position returns how far the ledger must be applied before a read is allowed, or 0 if it has already been applied that far.
func (e *earlyRevocations) position(r wire.Reading, applied uint64) uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.latest <= applied {
		return 0
	}

	pos := max(e.allPrincipals, e.principals[gateway.HashOf(r.Principal)], e.kinds[gateway.HashOf(r.Variable.Kind())])
	if r.View != "" {
		pos = max(pos, e.views)
	}

	if pos <= applied {
		return 0
	}

	return pos
}
