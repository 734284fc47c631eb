package host

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// counter is the leader of an office's ledgers. It takes entries together, and needs 8 ms for a request.
type counter struct {
	mu                sync.Mutex
	requests, entries int
	slack             time.Duration // the most
	absent            bool
}

func (c *counter) serve(o *office) {
	o.Leader.Local = func(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply {
		time.Sleep(8 * time.Millisecond)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.absent {
			return &link.LeaderReply{Status: link.LeaderElsewhere}
		}
		c.requests, c.entries = c.requests+1, c.entries+max(len(r.Proposals), 1)
		if r.Op != link.OpProposeAll {
			reply := o.desks[r.Ledger].do(ctx, r)
			reply.TakesAll = true
			return reply
		}
		reply := &link.LeaderReply{Status: link.LeaderOK}
		for _, p := range r.Proposals {
			c.slack = max(c.slack, p.Slack)
			one := o.desks[r.Ledger].do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: p.Entry})
			reply.Outcomes = append(reply.Outcomes, link.Outcome{Status: one.Status, Result: one.Result})
		}
		return reply
	}
}

// rush has each of some writers change states of its own in two ledgers, ten times.
func (o *office) rush(t *testing.T, writers int) {
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for n := range 10 {
				a, b := o.keyIn(1), o.keyIn(2)
				a.State = uint32(1 + 1000*writers + 10*w + n)
				b.State = a.State
				_, err := o.Write(t.Context(), []commit.Read{{Key: a}, {Key: b}}, []commit.Write{{Key: a}, {Key: b}})
				assert.NoError(t, err)
			}
		})
	}
	all.Wait()
	time.Sleep(time.Second)
	synctest.Wait() // the caller reads what the leader has counted
}

func TestACrowdSharesRequestsAndALoneBlockWaitsForNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, c := newOffice(t), &counter{}
		c.serve(o)
		o.rush(t, 32)
		require.Equal(t, 32*10*3, c.entries)
		require.Less(t, c.requests, c.entries/4)
		require.InDelta(t, 2500*time.Microsecond, c.slack, float64(time.Millisecond))
		prepares, _ := o.desks[2].ledger.Pending()
		require.Zero(t, prepares)

		c.requests, c.entries, c.slack = 0, 0, 0
		began := time.Now()
		o.rush(t, 1)
		require.Equal(t, 10*2*8*time.Millisecond, time.Since(began)-time.Second, "a prepare and a decision each")
		require.Equal(t, c.entries, c.requests)
		require.Zero(t, c.slack)
	})
}

func TestACrowdIsNotInDoubtWithoutALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t)
		c := &counter{absent: true}
		c.serve(o)
		o.crowd.deciding.Store(tuning.Get().CrowdFrom)
		for _, within := range []time.Duration{time.Second, time.Minute} {
			via, began := &logs{leader: o.Leader, ctx: bounded(t, within), crowd: &o.crowd}, time.Now()
			reply := via.Ask(commit.Request{Ledger: 1, Commands: []commit.Command{commit.Confirm{Client: 1}}})[0]
			require.ErrorIs(t, reply.Err, wire.ErrNotExecuted)
			require.InDelta(t, min(within, tuning.Get().AskTime), time.Since(began), float64(10*time.Millisecond))
		}

		present := func(is bool) (entries int) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.absent = !is
			return c.entries
		}
		ask := func(ctx context.Context) error {
			via := &logs{leader: o.Leader, ctx: ctx, crowd: &o.crowd}
			return via.Ask(commit.Request{Ledger: 1, Commands: []commit.Command{commit.Confirm{Client: 1}}})[0].Err
		}
		for _, leader := range []string{"was never known", "was known, and has stepped down"} {
			before := present(false)
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(100*time.Millisecond, cancel)
			require.ErrorIs(t, ask(ctx), wire.ErrNotExecuted, "cancelled, and the leader %s", leader)
			present(true)
			time.Sleep(tuning.Get().AskTime)
			require.Equal(t, before, present(true), "the entry is not sent later")
			require.NoError(t, ask(t.Context()))
		}
	})
}
