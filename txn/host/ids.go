package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file allocates the ids of calls and transactions. An id consists of a client number, which the node gets from ledger 0,
// and a sequence number that the node counts itself. The ids under one client number are a series. The coordinator records which
// ids are acknowledged (their callers know the outcome), so that the ledger can forget their outcomes. It gets a new client
// number when the ledger has ended the old one, or when the series is nearly exhausted (see isNearlyExhausted).

// series holds the ids under one client number that the ledger has assigned.
type series struct {
	client          uint64
	owned           bool // the ledger knows the number's owner
	lastSeq         atomic.Uint64
	acknowledged    acknowledgedIDs
	returnedInDoubt sync.Map    // the sequence numbers of transactions that have returned in doubt
	replacing       atomic.Bool // a caller is getting another client number, because this series is nearly exhausted
}

// isNearlyExhausted reports whether an unacknowledged id is so far back that the ledger would soon forget it. A transaction that
// is part of the call with that id, and is still running, could then commit although the call was reported as aborted.
func (s *series) isNearlyExhausted() bool {
	return s.lastSeq.Load() > s.acknowledged.upTo.Load()+inquiryWindow
}

// needsReplacement reports whether a series has to be replaced. While one caller replaces a nearly exhausted series, the others
// keep using it.
func (c *Coordinator) needsReplacement(s *series) bool {
	return s == nil || !s.owned && c.hasOwners() || !s.replacing.Load() && s.isNearlyExhausted()
}

func (s *series) next() commit.ID { return commit.ID{Client: s.client, Seq: s.lastSeq.Add(1)} }

// currentSeries is a node's newest series for calls or for transactions. It is nil until the ledger has assigned a client number.
type currentSeries struct {
	atomic.Pointer[series]
	owner commit.Owner
}

// txnIDSource returns the source of ids for transactions that do not take the id of a call. A silo has a separate client number
// for those, because clients may ask for their outcomes.
func (c *Coordinator) txnIDSource() *currentSeries {
	if c.Silo {
		return &c.txnSeries
	}
	return &c.callSeries
}

// seriesOf returns the series with a client number, and the source that holds it. Both are nil if the series is not one of this
// node's newest.
func (c *Coordinator) seriesOf(client uint64) (*series, *currentSeries) {
	for _, source := range [...]*currentSeries{&c.callSeries, &c.txnSeries} {
		if s := source.Load(); s != nil && s.client == client {
			return s, source
		}
	}

	return nil, nil
}

// Answered returns the sequence number up to which all ids of a client number are acknowledged, or 0 if that number is not one of
// this node's newest. It implements grainhost.Coordinator.
func (c *Coordinator) Answered(client uint64) uint64 {
	if s, _ := c.seriesOf(client); s != nil {
		return s.acknowledged.upTo.Load()
	}
	return 0
}

// Answer records that the caller knows the outcome of a call or a transaction.
func (c *Coordinator) Answer(id wire.BlockID) {
	if s, _ := c.seriesOf(id.Client); s != nil {
		s.acknowledged.add(id.Seq)
	}
}

// End makes the ledger forget this client's ids, if all their outcomes are known to their callers.
func (c *Coordinator) End(ctx context.Context) error {
	s := c.callSeries.Load()
	if s == nil || s.acknowledged.upTo.Load() < s.lastSeq.Load() {
		return nil
	}

	c.Gone(s.client)
	_, err := c.propose(ctx, commit.End{Client: s.client})
	return err
}

// Register gets a client number for this node's calls from the ledger, if it has none.
func (c *Coordinator) Register(ctx context.Context) error {
	_, err := c.acquireSeries(ctx, &c.callSeries)
	return err
}

// acquireSeries returns the series from which to take ids. It gets a new client number if there is none, if the current series is
// nearly exhausted, or if the ledger assigned its number before all silos supported owners. If that fails, the old series stays
// in use. If several callers get a number concurrently, the first to store it wins, and the others use that number.
func (c *Coordinator) acquireSeries(ctx context.Context, source *currentSeries) (*series, error) {
	for {
		s := source.Load()
		owned := c.hasOwners() // read before the request, so that it matches the number that is requested
		if s != nil && (s.owned || !owned) {
			if !s.isNearlyExhausted() || s.replacing.Swap(true) {
				return s, nil
			}
		}

		var owner commit.Owner
		if owned {
			owner = source.owner
		}

		before, err := c.NewSeries(ctx, owner)
		if err == nil && source == &c.txnSeries && before.Seq > 0 {
			// The ids do not begin at 1, because the cluster was restored to an earlier state. The ledger refuses inquiries about
			// ids that are far ahead, and only their owner may tell it to forget the earlier ids. Clients ask about these ids, so
			// tell it now.
			_, err = c.propose(ctx, commit.Confirm{Client: before.Client, UpTo: before.Seq})
		}

		switch {
		case err != nil && s != nil:
			s.replacing.Store(false)
			return s, nil
		case err != nil:
			return nil, fmt.Errorf("getting a client number from the ledger: %w", err)
		}

		next := &series{client: before.Client, owned: owned}
		next.lastSeq.Store(before.Seq)
		next.acknowledged.upTo.Store(before.Seq)

		if source.CompareAndSwap(s, next) {
			return next, nil
		}
	}
}

// NewSeries gets a client number from the ledger, and returns the id that precedes the first id of the new series.
func (c *Coordinator) NewSeries(ctx context.Context, owner commit.Owner) (commit.ID, error) {
	sent := c.Now()
	reply, err := c.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commit.Register{Owner: owner})})
	if err != nil {
		return commit.ID{}, err
	}

	r, _, err := c.decodeResult(sent, reply, 1)
	return commit.ID{Client: r.Client, Seq: reply.After}, err
}

// Gone records that the ledger has ended the client number n, so that the next transaction or call registers again.
func (c *Coordinator) Gone(n uint64) {
	if s, source := c.seriesOf(n); s != nil {
		source.CompareAndSwap(s, nil)
	}
}

// NextCall returns the id of a new external call. It returns zero if the log cannot be reached within tuning.Values.RegisterTime,
// because most grains need no log, and their calls must not wait for it. The outcome of a call without an id cannot be queried.
func (c *Coordinator) NextCall(ctx context.Context) wire.BlockID {
	s := c.callSeries.Load()
	if c.needsReplacement(s) && time.Now().UnixNano() >= c.noIDsUntil.Load() {
		ctx, cancel := context.WithTimeout(ctx, tuning.Get().RegisterTime)
		defer cancel()

		var err error
		s, err = c.acquireSeries(ctx, &c.callSeries)
		if err != nil || c.needsReplacement(s) {
			c.noIDsUntil.Store(time.Now().Add(tuning.Get().RegisterTime).UnixNano())
		}
	}

	if s == nil {
		return wire.BlockID{}
	}

	return wire.BlockID(s.next())
}

// renewID gives a transaction a new id if it has failed only because of its old one: the ledger has forgotten the client number,
// or somebody has guessed the id and asked for the outcome. Nothing under the old id has taken effect, or ever will. A
// transaction with the id of a call is not renewed: its caller may have retried the call, and may already have the answer.
func (x *execution) renewID(ctx context.Context, cause error) bool {
	if x.hasCallID || x.clientTxn != nil || x.faults.skipIDRenewal.On() {
		return false
	}

	switch {
	case errors.Is(cause, commit.ErrClientGone):
		x.Gone(x.id.Client)
	case !errors.Is(cause, commit.ErrRefused):
		return false
	}

	s, err := x.acquireSeries(ctx, x.txnIDSource())
	if err != nil {
		return false
	}

	x.Answer(wire.BlockID(x.id))
	x.txnMu.Lock()
	defer x.txnMu.Unlock()

	x.id = s.next()
	age := x.txn.Holder().Timestamp
	age.Client = x.id.Client
	age.Seq = x.id.Seq
	x.txn = commit.NewBlock(x.id, age)

	return true
}

// confirmCommands returns the command, if any, that lets the ledger forget the acknowledged outcomes of a client number.
func confirmCommands(c commit.Confirm) []commit.Command {
	if c.UpTo > 0 {
		return []commit.Command{c}
	}
	return nil
}

// confirmation returns the commit.Confirm for a client number. Its UpTo is 0 if there is nothing to confirm.
func (x *execution) confirmation(client uint64) commit.Confirm {
	c := commit.Confirm{Client: client, UpTo: x.Answered(client)}
	if client == x.id.Client {
		c.UpTo = max(c.UpTo, x.acknowledgedUpTo)
	}
	return c
}
