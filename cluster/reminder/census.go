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

// A census is followed by a pause of censusPause, or of censusRest times as long as it has taken.
const censusPause, censusRest = 10 * time.Second, 20

// census counts this silo's durable calls that sleep in the ledger. It reads their marks beside the service's loop, and only
// while there are such calls.
type census struct {
	running atomic.Bool
	calls   atomic.Int64
}

// takeCensus begins to count if a call may have been left in the ledger. That ends with the last such call, or with the service.
func (s *Service) takeCensus() {
	wanted := s.horizon.postponed
	for _, c := range s.horizon.cursors {
		wanted = wanted || c.paused && strings.HasPrefix(c.Lists[0], callList)
	}
	if !wanted || !s.census.running.CompareAndSwap(false, true) {
		return
	}
	s.horizon.postponed = false
	s.running.Go(func() {
		defer s.census.running.Store(false)
		for {
			began := time.Now()
			n, err := s.countSleeping()
			if err != nil {
				n = max(n, s.census.calls.Load())
			}
			s.census.calls.Store(n)
			pause := min(max(censusPause, censusRest*time.Since(began)), longestPause)
			if !backoff.Sleep(s.life, pause) || n == 0 && err == nil {
				return
			}
		}
	})
}

// countSleeping also counts what it can if a ledger fails.
func (s *Service) countSleeping() (sum int64, failed error) {
	first, last := 0, 0
	if ledgers := s.Blocks.Leader.Ledgers; ledgers.Whole {
		first, last = 1, ledgers.Count
	}
	for ledger := first; ledger <= last; ledger++ {
		n, err := s.countIn(ledger)
		sum, failed = sum+n, errors.Join(failed, err)
	}
	if r, ok := s.source.(*remote); ok && r.lacksLedger() { // Holds hides its calls
		return sum, errLost
	}
	return sum, failed
}

func (s *Service) countIn(ledger int) (n int64, _ error) {
	for kind, k := range s.Kinds {
		if k.Grain() == nil {
			continue
		}
		lists, err := s.listIn(ledger, commit.ListQuery{Kind: kind, State: wire.ReminderState})
		if err != nil {
			return n, err
		}
		for _, l := range lists.Lengths {
			q := commit.ListQuery{Kind: kind, State: wire.ReminderState, Lists: []string{l.List}, Order: math.MinInt64, Size: pageSize}
			for more := strings.HasPrefix(l.List, callList); more && s.life.Err() == nil; {
				page, err := s.listIn(ledger, q)
				if err != nil {
					return n, err
				}
				for _, listed := range page.States {
					n += s.sleepingAt(wire.NewID(kind, listed.Key), l.List, listed)
					q.After(listed)
				}
				more = page.More
			}
		}
	}
	return n, nil
}

// listIn does not ask the source, which would prepare to load the grains, and give up a ledger that fails.
func (s *Service) listIn(ledger int, q commit.ListQuery) (commit.ListPage, error) {
	if ledger == 0 {
		return s.Ledger.List(q)
	}
	ctx, cancel := context.WithTimeout(s.life, patience)
	defer cancel()
	reply, err := s.Blocks.Read(ctx, ledger, link.ReadRequest{List: q.Append(nil)})
	if err != nil {
		return commit.ListPage{}, err
	}
	return commit.DecodeListPage(reply.List)
}

// sleepingAt returns how many calls of a mark this silo has to make, and does not have in memory.
func (s *Service) sleepingAt(grain wire.ID, list string, listed commit.Listed) int64 {
	if _, here := s.Holds(grain); !here {
		return 0
	}
	n := callsOf(listed.Brief)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.held[grain] {
		if e.mark.List == list && (e.mark.Order == listed.Order || secondOf(e.Reminder) == listed.Order) { // see delay
			n--
		}
	}
	return int64(max(n, 0))
}
