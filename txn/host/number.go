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

// This file gives out the ids of calls and blocks. An id is a client number, which the node gets from ledger 0, and a
// sequence that the node counts itself. The ids under one number are a series. The coordinator notes which ids are answered,
// so that the ledger can forget their outcomes, and takes a new number when the old one is ended or crowded.

// series is the ids under one number that the ledger has given out.
type series struct {
	client          uint64
	owned           bool // the ledger knows the number's owner
	last            atomic.Uint64
	known           answered
	returnedInDoubt sync.Map    // the sequences of blocks that have returned in doubt
	replacing       atomic.Bool // a caller is getting another number, because this one is crowded
}

// isCrowded says that an unanswered id is so far back that the ledger would soon forget it. A block that is a part of that
// call, and still runs, could then commit although the call was reported as aborted.
func (s *series) isCrowded() bool { return s.last.Load() > s.known.upTo.Load()+window }

// needsReplacing says that a series has to be replaced. While one caller replaces a crowded series, the others go on with it.
func (c *Coordinator) needsReplacing(s *series) bool {
	return s == nil || !s.owned && c.hasOwners() || !s.replacing.Load() && s.isCrowded()
}

func (s *series) next() commit.ID { return commit.ID{Client: s.client, Seq: s.last.Add(1)} }

// currentSeries is a node's newest series of one kind; nil before the ledger has given out a number.
type currentSeries struct {
	atomic.Pointer[series]
	owner commit.Owner
}

// ofBlocks returns the source of ids for blocks that do not take the id of a call. A silo has a separate number for those,
// because clients may ask by them.
func (c *Coordinator) ofBlocks() *currentSeries {
	if c.Silo {
		return &c.blocks
	}
	return &c.calls
}

// seriesOf returns the series that has a number, and where it is; nil if it is not one of this node's newest.
func (c *Coordinator) seriesOf(client uint64) (*series, *currentSeries) {
	for _, of := range [...]*currentSeries{&c.calls, &c.blocks} {
		if s := of.Load(); s != nil && s.client == client {
			return s, of
		}
	}

	return nil, nil
}

// Answered implements host.Coordinator.
func (c *Coordinator) Answered(client uint64) uint64 {
	if s, _ := c.seriesOf(client); s != nil {
		return s.known.upTo.Load()
	}
	return 0
}

// Answer notes that the caller knows the outcome of a call or a block.
func (c *Coordinator) Answer(id wire.BlockID) {
	if s, _ := c.seriesOf(id.Client); s != nil {
		s.known.add(id.Seq)
	}
}

// End has the ledger forget a client's ids, if everybody knows what became of them.
func (c *Coordinator) End(ctx context.Context) error {
	s := c.calls.Load()
	if s == nil || s.known.upTo.Load() < s.last.Load() {
		return nil
	}

	c.Gone(s.client)
	_, err := c.propose(ctx, commit.End{Client: s.client})
	return err
}

// Register gets a number for this node's calls from the ledger, if it has none.
func (c *Coordinator) Register(ctx context.Context) error {
	_, err := c.number(ctx, &c.calls)
	return err
}

// number returns the series that ids are from. It gets a new client number if there is none, if the present one is crowded,
// or if the ledger gave it out before all silos knew about owners. If that fails, the old series stays in use. Of several
// callers that get a number at once, the first to store it wins, and the others use that.
func (c *Coordinator) number(ctx context.Context, of *currentSeries) (*series, error) {
	for {
		s := of.Load()
		owned := c.hasOwners() // now, as the number that is asked for will be
		if s != nil && (s.owned || !owned) {
			if !s.isCrowded() || s.replacing.Swap(true) {
				return s, nil
			}
		}

		var owner commit.Owner
		if owned {
			owner = of.owner
		}

		before, err := c.NewSeries(ctx, owner)
		if err == nil && of == &c.blocks && before.Seq > 0 {
			// The ids do not begin at 1, because the cluster has gone back in time. The ledger refuses questions about ids
			// that are far ahead, and only their owner may tell it to forget those before. Clients ask about these ids, so
			// tell it now.
			_, err = c.propose(ctx, commit.Confirm{Client: before.Client, UpTo: before.Seq})
		}

		switch {
		case err != nil && s != nil:
			s.replacing.Store(false)
			return s, nil
		case err != nil:
			return nil, fmt.Errorf("getting a number from the ledger: %w", err)
		}

		next := &series{client: before.Client, owned: owned}
		next.last.Store(before.Seq)
		next.known.upTo.Store(before.Seq)

		if of.CompareAndSwap(s, next) {
			return next, nil
		}
	}
}

// NewSeries gets a number from the ledger, and returns the id before its first.
func (c *Coordinator) NewSeries(ctx context.Context, owner commit.Owner) (commit.ID, error) {
	sent := c.Now()
	reply, err := c.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commit.Register{Owner: owner})})
	if err != nil {
		return commit.ID{}, err
	}

	r, _, err := c.result(sent, reply, 1)
	return commit.ID{Client: r.Client, Seq: reply.After}, err
}

// Gone makes the next block or call register anew: the ledger has ended the number n.
func (c *Coordinator) Gone(n uint64) {
	if s, of := c.seriesOf(n); s != nil {
		of.CompareAndSwap(s, nil)
	}
}

// NextCall returns the id of a new call from outside, zero where the log cannot be reached in the tuning RegisterTime: most
// grains need no log, and their calls must not wait for it. A call without an id cannot be asked about.
func (c *Coordinator) NextCall(ctx context.Context) wire.BlockID {
	s := c.calls.Load()
	if c.needsReplacing(s) && time.Now().UnixNano() >= c.noIDsUntil.Load() {
		ctx, cancel := context.WithTimeout(ctx, tuning.Get().RegisterTime)
		defer cancel()

		var err error
		s, err = c.number(ctx, &c.calls)
		if err != nil || c.needsReplacing(s) {
			c.noIDsUntil.Store(time.Now().Add(tuning.Get().RegisterTime).UnixNano())
		}
	}

	if s == nil {
		return wire.BlockID{}
	}

	return wire.BlockID(s.next())
}

// renew gives a block a new id if it has failed only because of its old one: the ledger has forgotten the client number, or
// somebody has guessed the id and asked for the outcome. Nothing under the old id has taken effect, or ever will. A block
// with the id of a call is not renewed: its caller may have retried the call, and have the answer.
func (x *execution) renew(ctx context.Context, why error) bool {
	if x.hasCallID || x.guest != nil || x.faults.keepIDs.On() {
		return false
	}

	switch {
	case errors.Is(why, commit.ErrClientGone):
		x.Gone(x.id.Client)
	case !errors.Is(why, commit.ErrRefused):
		return false
	}

	s, err := x.number(ctx, x.ofBlocks())
	if err != nil {
		return false
	}

	x.Answer(wire.BlockID(x.id))
	x.blockMu.Lock()
	defer x.blockMu.Unlock()

	x.id = s.next()
	age := x.block.Holder().Timestamp
	age.Client = x.id.Client
	age.Seq = x.id.Seq
	x.block = commit.NewBlock(x.id, age)

	return true
}

// confirm lets the ledger forget those outcomes of a client number that everybody knows.
func (x *execution) confirm(client uint64) []commit.Command {
	if c := x.confirmation(client); c.UpTo > 0 {
		return []commit.Command{c}
	}
	return nil
}

// confirmation is that command; its UpTo is 0 if there is nothing to confirm.
func (x *execution) confirmation(client uint64) commit.Confirm {
	c := commit.Confirm{Client: client, UpTo: x.Answered(client)}
	if client == x.id.Client {
		c.UpTo = max(c.UpTo, x.upTo)
	}
	return c
}
