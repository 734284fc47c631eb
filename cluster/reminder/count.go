package reminder

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file counts the durable calls that this silo has to make and that are only in the ledger, for Backlog and so for the
// metrics. The service's loop calls startCounting twice a second. The count runs on a goroutine of its own, and only while
// there may be such calls. It reads the ledger's indexes (indexes.go), and not the grains' stored calls. A row of an index has a
// sort key (Order) and a summary (Brief). A call is postponed if it was put back into the ledger with a later due time
// (postpone.go).

// The delay after a count is countInterval, or countIntervalFactor times the duration of the count if that is longer.
const countInterval, countIntervalFactor = 10 * time.Second, 20

// unloadedCalls is the state of the counting goroutine, and its last result.
type unloadedCalls struct {
	running atomic.Bool
	calls   atomic.Int64
}

// startCounting starts the goroutine if a call was postponed, or if an index of calls waits for capacity in memory. The goroutine
// counts repeatedly, until it finds no such call or the service stops.
func (s *Service) startCounting() {
	wanted := s.horizon.postponed
	for _, c := range s.horizon.cursors {
		wanted = wanted || c.paused && hasCalls(c.Lists[0])
	}

	if !wanted || !s.unloadedCalls.running.CompareAndSwap(false, true) {
		return
	}

	s.horizon.postponed = false
	s.running.Go(func() {
		defer s.unloadedCalls.running.Store(false)

		for {
			start := time.Now()
			n, err := s.countUnloaded()
			if err != nil {
				n = max(n, s.unloadedCalls.calls.Load())
			}

			s.unloadedCalls.calls.Store(n)
			delay := min(max(countInterval, countIntervalFactor*time.Since(start)), maxRetryDelay)
			if !backoff.Sleep(s.lifetime, delay) || n == 0 && err == nil {
				return
			}
		}
	})
}

// countUnloaded counts in all ledgers that have reminders. If one fails, it returns the sum of the others with the error.
func (s *Service) countUnloaded() (sum int64, errs error) {
	for _, ledger := range s.ledgersWithReminders() {
		n, err := s.countIn(ledger)
		sum = sum + n
		errs = errors.Join(errs, err)
	}

	if r, ok := s.source.(*remote); ok && r.hasUnavailableLedger() { // the calls in a ledger that does not answer were not counted
		return sum, errUnavailable
	}

	return sum, errs
}

func (s *Service) countIn(ledger int) (n int64, _ error) {
	for kind, k := range s.Kinds {
		if k.Grain() == nil {
			continue
		}

		indexes, err := s.listIn(ledger, commit.ListQuery{Kind: kind, State: wire.ReminderState})
		if err != nil {
			return n, err
		}

		for _, l := range indexes.Lengths {
			q := commit.ListQuery{Kind: kind, State: wire.ReminderState, Lists: []string{l.List}, Order: math.MinInt64, Size: pageSize}

			// Indexes of ticks are skipped.
			for more := hasCalls(l.List); more && s.lifetime.Err() == nil; {
				page, err := s.listIn(ledger, q)
				if err != nil {
					return n, err
				}

				for _, listed := range page.States {
					if strings.HasPrefix(l.List, delayIndex) && listed.Order > time.Now().Unix() { // a delayed call is not pending before it is due
						page.More = false
						break
					}

					n += s.unloadedAt(wire.NewID(kind, listed.Key), l.List, listed)
					q.After(listed)
				}

				more = page.More
			}
		}
	}

	return n, nil
}

// listIn reads a page of an index in one ledger. It bypasses s.source, which would prefetch the listed grains, and would mark the
// ledger as unavailable (see remote) after an error.
func (s *Service) listIn(ledger int, q commit.ListQuery) (commit.ListPage, error) {
	if ledger == 0 {
		return s.Ledger.List(q)
	}

	ctx, cancel := context.WithTimeout(s.lifetime, readTimeout)
	defer cancel()

	// The transaction coordinator sends the query to that ledger's leader.
	reply, err := s.Blocks.Read(ctx, ledger, link.ReadRequest{List: q.Append(nil)})
	if err != nil {
		return commit.ListPage{}, err
	}

	return commit.DecodeListPage(reply.List)
}

// unloadedAt returns how many calls of a row this silo has to make, and does not have in memory.
func (s *Service) unloadedAt(grain wire.ID, index string, listed commit.Listed) int64 {
	if _, isLocal := s.Holds(grain); !isLocal {
		return 0
	}

	n := callsOf(listed.Brief)
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, e := range s.byOwner[grain] {
		// a call that was postponed in memory keeps its old row
		if e.row.List == index && (e.row.Order == listed.Order || secondOf(e.Reminder) == listed.Order) {
			n--
		}
	}

	return int64(max(n, 0))
}
