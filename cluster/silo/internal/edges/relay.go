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
// from replicas on other silos. So each silo relays the revocations that it applies to all others. A silo that is behind carries
// them out early. It then allows none of the reads that they concern until its ledger has caught up, because its hooks may not see
// the write that has ended the right.
//
// The ledger does not wait for the relay, or one slow silo would delay all transactions. So a change that arrives in the region
// together with a revocation can still reach such a session first.

const (
	// relayQueue is how many orders may wait for the goroutine that sends them. Further ones are left to the ledger.
	relayQueue = 256
	// mostRelayed is how many revocations one order has.
	mostRelayed = 256
	// earlyWait is how long a read waits for the ledger. The session then asks again.
	earlyWait = time.Second
)

// startRelay sends what relay is given, until the incarnation ends.
func (s *Edges) startRelay() {
	life := s.Hosts.Life
	s.toRelay = make(chan []byte, relayQueue)
	life.Go(func() {
		var sent sync.WaitGroup
		defer sent.Wait()

		for {
			select {
			case order := <-s.toRelay:
				sent.Go(func() {
					ctx, cancel := link.Bounded(life.Context())
					defer cancel()
					_ = s.orderOthers(ctx, order) // A silo that does not answer gets no changes from this one either.
				})
			case <-life.Done():
				return
			}
		}
	})
}

// relay passes on the revocations of one entry of ledger 0. It does not wait.
func (s *Edges) relay(pos uint64, revocations []revocation) {
	for some := range slices.Chunk(revocations, mostRelayed) {
		var record []byte
		for _, one := range some {
			record = append(record, one.encode()...)
		}

		select {
		case s.toRelay <- link.Revocation{Order: orderRelayed, About: wire.NewID(strconv.FormatUint(pos, 10), string(record))}.Append(nil):
		default:
		}
	}
}

// takeRelayed carries out an orderRelayed.
func (s *Edges) takeRelayed(about wire.ID) error {
	pos, err := strconv.ParseUint(about.Kind(), 10, 64)
	if err != nil || pos <= s.Hosts.Ledgers.FSM.Drained() {
		return err
	}

	var revocations []revocation
	for _, element := range elementsOf([]byte(about.Key())) {
		revocations = append(revocations, decodeRevocation(element))
	}

	s.early.add(pos, revocations, s.Hosts.Ledgers.FSM.Drained())
	s.carryOut(revocations)
	return nil
}

// afterRelayed returns a hook that is asked only when the ledger has the relayed revocations that concern a read.
func (s *Edges) afterRelayed(hook func(context.Context, wire.Reading) error) func(context.Context, wire.Reading) error {
	if hook == nil {
		return nil
	}

	return func(ctx context.Context, r wire.Reading) error {
		if pos := s.early.position(r, s.Hosts.Ledgers.FSM.Drained()); pos != 0 {
			soon, cancel := context.WithTimeout(ctx, earlyWait)
			defer cancel()
			if s.LedgerLog.WaitApplied(soon, pos) != nil {
				return fmt.Errorf("the silo has yet to apply a revocation of another region. Try again, or at another silo: %w", wire.ErrNotExecuted)
			}
		}

		return hook(ctx, r)
	}
}

// earlyRevocations has the positions in ledger 0 of the revocations that were carried out early.
type earlyRevocations struct {
	mu                sync.Mutex
	latest            uint64
	everybody, views  uint64            // A recheck of a variable concerns the views over it too.
	principals, kinds map[uint64]uint64 // by their gateway.HashOf
}

// add forgets the earlier revocations if the ledger has applied them all.
func (e *earlyRevocations) add(pos uint64, revocations []revocation, applied uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.latest <= applied {
		e.principals = map[uint64]uint64{}
		e.kinds = map[uint64]uint64{}
	}

	e.latest = max(e.latest, pos)
	for _, one := range revocations {
		switch one.Order {
		case OrderEndSessions:
			e.principals[one.Key] = max(e.principals[one.Key], pos)
		case OrderRecheck:
			e.kinds[one.Kind], e.views = max(e.kinds[one.Kind], pos), max(e.views, pos)
		default:
			e.everybody = max(e.everybody, pos)
		}
	}
}

// position returns how far the ledger must be applied before a read is allowed, or 0 if it is that far.
func (e *earlyRevocations) position(r wire.Reading, applied uint64) uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.latest <= applied {
		return 0
	}

	pos := max(e.everybody, e.principals[gateway.HashOf(r.Principal)], e.kinds[gateway.HashOf(r.Variable.Kind())])
	if r.View != "" {
		pos = max(pos, e.views)
	}

	if pos <= applied {
		return 0
	}

	return pos
}
