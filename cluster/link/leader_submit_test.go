package link

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// chair is a leader that takes a millisecond, and answers an entry with itself unless the entry names another outcome.
type chair struct {
	Leader
	mu       sync.Mutex
	old      bool // it does not know OpProposeAll
	requests []string
}

func (c *chair) lead(ctx context.Context, sent *LeaderRequest) *LeaderReply {
	r, err := DecodeLeaderRequest(sent.Append(nil))
	if err != nil {
		panic(err)
	}

	if r.Ticket != 0 {
		time.Sleep(time.Second)
		if r.Ticket == 'b' {
			return &LeaderReply{Status: LeaderRefused}
		}
		return &LeaderReply{Status: LeaderOK, Applied: 7, Outcomes: []Outcome{{Status: LeaderOK, Result: []byte("later a")}}}
	}

	all := r.Proposals
	names := []string{}
	if r.Op == OpPropose {
		all = []Proposed{{Entry: r.Entry}}
	}

	for _, p := range all {
		names = append(names, string(p.Entry))
	}

	c.mu.Lock()
	old := c.old
	c.requests = append(c.requests, strings.Join(names, " "))
	c.mu.Unlock()

	time.Sleep(time.Millisecond)
	if old && r.Op == OpProposeAll {
		return &LeaderReply{Status: LeaderRefused}
	}

	reply := &LeaderReply{Status: LeaderOK, Applied: 7}
	for _, name := range names {
		o := Outcome{Status: LeaderOK, Result: []byte(name)}
		if status, ok := map[string]LeaderStatus{"doubt": LeaderInDoubt, "denied": LeaderDenied, "large": LeaderTooLarge, "refused": LeaderRefused}[name]; ok {
			o = Outcome{Status: status}
		} else if ticket, ok := strings.CutPrefix(name, "later "); ok {
			o = Outcome{Status: LeaderHeld}
			reply.Ticket = uint64(ticket[0])
		} else if name == "held" {
			<-ctx.Done()
			o = Outcome{Status: LeaderInDoubt}
		}

		reply.Outcomes = append(reply.Outcomes, o)
	}

	if o := reply.Outcomes[0]; r.Op == OpPropose {
		reply = &LeaderReply{Status: o.Status, Result: o.Result, Applied: 7, TakesAll: !old}
	}

	reply, err = DecodeLeaderReply(reply.Append(nil))
	if err != nil {
		panic(err)
	}

	return reply
}

func (c *chair) submit(entries ...string) (all []*Proposal) {
	for _, e := range entries {
		all = append(all, c.Submit(&LeaderRequest{Op: OpPropose, Entry: []byte(e)}))
	}
	return all
}

// served waits for the right answers to entries, and returns the requests since the last call.
func (c *chair) served(t *testing.T, entries ...string) (requests []string) {
	for i, p := range c.submit(entries...) {
		reply, err := p.Result()
		require.NoError(t, err)
		require.Equal(t, entries[i], string(reply.Result))
		require.EqualValues(t, 7, reply.Applied)
	}

	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()

	requests = c.requests
	c.requests = nil
	return requests
}

func inChair(t *testing.T, old bool, f func(t *testing.T, c *chair)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &chair{old: old}
		c.Peers.Views, c.Self, c.Local = &view.Holder{}, "silo", c.lead
		c.Hint = func() (LeaderAt, bool) { return LeaderAt{ID: "silo"}, true }
		defer c.Stop()

		c.served(t, "first")
		f(t, c)
	})
}

func TestEntriesThatWaitTravelTogether(t *testing.T) {
	inChair(t, false, func(t *testing.T, c *chair) {
		began := time.Now()
		require.Equal(t, []string{"a"}, c.served(t, "a"))
		require.Equal(t, time.Millisecond, time.Since(began))
		require.Equal(t, []string{"a", "b c d"}, c.served(t, "a", "b", "c", "d"))

		var many, large []string
		for i := range 2 * MaxProposals {
			many = append(many, fmt.Sprint(i))
			large = append(large, strings.Repeat("x", 1000))
		}

		require.Len(t, c.served(t, many...), 3)
		for _, r := range c.served(t, large...) {
			require.LessOrEqual(t, strings.Count(r, "x"), proposalBytes)
		}
	})
}

func TestEachEntryOfARequestHasItsOwnFate(t *testing.T) {
	inChair(t, false, func(t *testing.T, c *chair) {
		wantErrs := []error{nil, wire.ErrUnknown, wire.ErrDenied, nil, wire.ErrTooLarge, wire.ErrNotExecuted}
		for i, p := range c.submit("a", "doubt", "denied", "b", "large", "refused") {
			_, err := p.Result()
			require.ErrorIs(t, err, wantErrs[i])
		}

		requests := c.served(t)
		require.Equal(t, []string{"a", "doubt denied b large refused"}, requests[:2])

		for _, again := range requests[2:] {
			require.Equal(t, "refused", again)
		}
	})
}

func TestARequestThatIsHeldDoesNotHoldTheNext(t *testing.T) {
	inChair(t, false, func(t *testing.T, c *chair) {
		began := time.Now()
		held := c.submit("held")[0]
		require.Equal(t, []string{"held", "a b"}, c.served(t, "a", "b"))
		require.Equal(t, tuning.Get().GatherTime+time.Millisecond, time.Since(began))

		_, err := held.Result()
		require.ErrorIs(t, err, wire.ErrUnknown)
		require.Equal(t, c.answerTimeout(), time.Since(began))
	})
}

func TestAnEntryThatIsHeldIsAskedForAgain(t *testing.T) {
	inChair(t, false, func(t *testing.T, c *chair) {
		require.Equal(t, []string{"x", "later a y"}, c.served(t, "x", "later a", "y"))
		began := time.Now()
		all := c.submit("x", "later b", "y")
		<-all[2].Done()
		require.Equal(t, 2*time.Millisecond, time.Since(began))

		_, err := all[1].Result()
		require.ErrorIs(t, err, wire.ErrUnknown, "the leader has the entry, whatever it says of the ticket")
	})
}

func TestAnOlderLeaderGetsEachEntryAlone(t *testing.T) {
	inChair(t, true, func(t *testing.T, c *chair) {
		require.ElementsMatch(t, []string{"a", "b", "c"}, c.served(t, "a", "b", "c"))
		c.old = false
		c.served(t, "upgraded")
		c.old = true
		require.ElementsMatch(t, []string{"a", "a", "b", "c"}, c.served(t, "a", "b", "c")) // it has refused the first
	})
}

func TestStopEndsAllProposals(t *testing.T) {
	inChair(t, false, func(t *testing.T, c *chair) {
		all := c.submit("held", "refused")
		synctest.Wait()
		c.Stop()

		wantErrs := []error{wire.ErrUnknown, wire.ErrNotExecuted, wire.ErrNotExecuted}
		for i, p := range append(all, c.submit("late")...) {
			_, err := p.Result()
			require.ErrorIs(t, err, wantErrs[i])
		}
	})
}

func TestTakesAllIsFalseWithSeveralLedgers(t *testing.T) {
	inChair(t, false, func(t *testing.T, c *chair) {
		require.True(t, c.TakesAll())
		c.Ledgers = view.Ledgers{Count: 2, Replicas: 3}
		require.Equal(t, []string{"a", "b c"}, c.served(t, "a", "b", "c"), "the leader of ledger 0 is known")
		require.False(t, c.TakesAll())
	})
}
