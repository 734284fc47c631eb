package host

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// leaderSilo is a silo that leads ledgers 0 to 2.
type leaderSilo struct {
	*Coordinator
	fakeLedgers [3]fakeLedger

	mu   sync.Mutex
	told []link.NoticeKind
}

func newOffice(t *testing.T) *leaderSilo {
	o := &leaderSilo{}
	for n := range o.fakeLedgers {
		o.fakeLedgers[n].ledger = commit.NewLedger(commit.Config{Number: n})
	}

	here := link.LeaderAt{ID: "silo"}
	o.Coordinator = New(Config{
		Addr: "here", Logger: slog.New(slog.DiscardHandler), Replica: o.fakeLedgers[0].ledger, Format: func() int { return checksFormat },
		Tell: func(_ string, n link.Notice) {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.told = append(o.told, n.Kind)
		},
		Leader: &link.Leader{
			Peers: link.Peers{Views: &view.Holder{}}, Self: here.ID, Ledgers: view.Ledgers{Count: 2, Replicas: 3},
			Local: func(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply {
				return o.fakeLedgers[r.Ledger].do(ctx, r)
			},
			Hint:   func() (link.LeaderAt, bool) { return here, true },
			HintOf: func(int) (link.LeaderAt, bool) { return here, true },
		},
	})
	t.Cleanup(o.Stop)
	require.NoError(t, o.Register(t.Context()))

	return o
}

func (o *leaderSilo) notices() []link.NoticeKind {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.told)
}

func (o *leaderSilo) keyIn(ledger int) commit.StateKey {
	for i := 0; ; i++ {
		if grain := wire.NewID("k", strconv.Itoa(i)); o.Leader.Ledgers.Of(grain) == ledger {
			return commit.StateKey{Grain: grain, State: 1}
		}
	}
}

// change writes a state in each of some ledgers.
func (o *leaderSilo) change(ctx context.Context, ledgers ...int) (commit.Attempt, error) {
	var reads []commit.Read
	var writes []commit.Write
	for _, n := range ledgers {
		reads = append(reads, commit.Read{Key: o.keyIn(n), Version: o.version(n)})
		writes = append(writes, commit.Write{Key: o.keyIn(n)})
	}

	return o.Write(ctx, reads, writes)
}

func (o *leaderSilo) version(ledger int) commit.Attempt {
	version, _, _ := o.fakeLedgers[ledger].ledger.Get(o.keyIn(ledger))
	return version
}

func (o *leaderSilo) entries() (n [3]uint64) {
	for i := range n {
		n[i] = o.fakeLedgers[i].ledger.Pos()
	}
	return n
}

func TestWhatBlocksCostInSeveralLedgers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t)
		_, err := o.change(t.Context(), 2)
		require.NoError(t, err)
		require.Equal(t, [3]uint64{1, 0, 1}, o.entries(), "ledger 0 has the number alone")

		made, err := o.change(t.Context(), 1, 2)
		require.NoError(t, err)
		synctest.Wait()
		after := o.entries()
		require.ElementsMatch(t, []uint64{1, 2}, []uint64{after[1], after[2] - 1}, "a decision; a prepare and its end")
		require.Equal(t, []commit.Attempt{made, made}, []commit.Attempt{o.version(1), o.version(2)})

		claim := commit.StateKey{Grain: wire.NewID("k", "7"), State: commit.SlotState}
		_, err = o.Write(t.Context(), []commit.Read{{Key: claim}, {Key: o.keyIn(1)}}, []commit.Write{{Key: o.keyIn(1)}})
		require.NoError(t, err)
		require.Equal(t, [3]uint64{2, after[1], after[2]}, o.entries(), "a save is in ledger 0")

		o.Leader.Ledgers.Whole = true
		reminders := commit.StateKey{Grain: o.keyIn(1).Grain, State: wire.ReminderState}
		_, err = o.Write(t.Context(), []commit.Read{{Key: commit.ClaimOf("k", 7, 1)}, {Key: reminders}}, []commit.Write{{Key: reminders}})
		require.NoError(t, err)
		require.Equal(t, [3]uint64{2, after[1] + 1, after[2]}, o.entries(), "with whole grains, claims and reminders are not")
		require.Zero(t, o.router().LedgerOf(commit.ClaimOf("k", 7, 3)), "a client may name any record")
	})
}

func TestABlockThatSpansLedgersKeepsItsLocksForAWhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t)
		o.fakeLedgers[1].slow = 2 * tuning.Get().KeepLocksTime
		done := make(chan error)
		go func() {
			_, err := o.change(t.Context(), 1, 2)
			done <- err
		}()

		time.Sleep(tuning.Get().KeepLocksTime / 2)
		require.Empty(t, o.notices())
		require.Equal(t, link.NoticeRunning, o.Status(commit.Attempt{ID: commit.ID{Client: 1, Seq: 1}, N: 1}).Kind)

		time.Sleep(tuning.Get().KeepLocksTime)
		require.Equal(t, []link.NoticeKind{link.NoticeSubmitted}, o.notices())
		require.NoError(t, <-done)
		require.Equal(t, []link.NoticeKind{link.NoticeSubmitted, link.NoticeCommitted}, o.notices())

		time.Sleep(tuning.Get().AskTime)
	})
}

func TestLeadersRecoverWhatARouterHasLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		for n := range o.fakeLedgers {
			go o.Tend(ctx, n, o.fakeLedgers[n].ledger, func() bool { return true })
		}

		via := &ledgerClient{leader: o.Leader, ctx: ctx}
		a := commit.Attempt{ID: commit.ID{Client: 1, Seq: 100}, N: 1}
		via.send(2, []commit.Command{commit.Prepare{Home: 1, Share: commit.Decision{
			Attempt: a, Reads: []commit.Read{{Key: o.keyIn(2)}}, Writes: []commit.Write{{Key: o.keyIn(2)}},
		}}})
		began := time.Now()
		require.NoError(t, o.fakeLedgers[2].ledger.Await(ctx, o.keyIn(2)))
		require.Equal(t, 3*tuning.Get().TendTime, time.Since(began))

		late := via.Ask(commit.Request{Ledger: 1, Commands: []commit.Command{commit.Conclude{Share: commit.Decision{Attempt: a}, Participants: []int{2}}}})
		require.Equal(t, commit.Refused, late[0].Results[0].Code)
		require.Zero(t, o.version(2))

		require.NoError(t, o.EndFor(ctx, 1))
		time.Sleep(tuning.Get().FollowTime)
		require.Zero(t, o.fakeLedgers[1].ledger.Remembered()+o.fakeLedgers[2].ledger.Remembered())
	})
}

// prepare leaves a state of ledger 2 held for a coordinating ledger, and returns the state.
func (o *leaderSilo) prepare(ctx context.Context, coord int) commit.StateKey {
	key := o.keyIn(2)
	key.State = 1 + uint32(coord)
	(&ledgerClient{leader: o.Leader, ctx: ctx}).send(2, []commit.Command{commit.Prepare{Home: coord, Share: commit.Decision{
		Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: 100 + uint64(coord)}, N: 1}, Reads: []commit.Read{{Key: key}}, Writes: []commit.Write{{Key: key}},
	}}})

	return key
}

func TestRecoveryWaitsNeitherForOtherLedgersNorForANewLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t)
		began := time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		var led atomic.Bool
		o.fakeLedgers[0].answer = func(_ commit.Command, apply func() *link.LeaderReply) *link.LeaderReply {
			if led.Load() {
				return apply()
			}
			return &link.LeaderReply{Status: link.LeaderElsewhere}
		}

		stuck, free := o.prepare(ctx, 0), o.prepare(ctx, 1)
		go o.Tend(ctx, 2, o.fakeLedgers[2].ledger, func() bool { return time.Since(began) > 2*tuning.Get().TendTime })
		require.NoError(t, o.fakeLedgers[2].ledger.Await(ctx, free))
		require.Equal(t, 3*tuning.Get().TendTime, time.Since(began))

		time.Sleep(tuning.Get().FollowTime)
		held, _ := o.fakeLedgers[2].ledger.Pending()
		require.Equal(t, 1, held, "only its home can decide it")

		led.Store(true)
		require.NoError(t, o.fakeLedgers[2].ledger.Await(ctx, stuck))
	})
}

func TestAFinishThatIsLostIsSentAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t)
		lost := 0
		o.fakeLedgers[2].answer = func(c commit.Command, apply func() *link.LeaderReply) *link.LeaderReply {
			if _, finishes := c.(commit.Finish); finishes && lost < 2 {
				lost++
				return &link.LeaderReply{Status: link.LeaderInDoubt}
			}
			return apply()
		}

		zero := commit.StateKey{Grain: o.keyIn(1).Grain, State: wire.PlaceState} // makes ledger 0 the coordinating ledger
		made, err := o.Write(t.Context(), []commit.Read{{Key: zero}, {Key: o.keyIn(2)}}, []commit.Write{{Key: o.keyIn(2)}})
		require.NoError(t, err)
		time.Sleep(10 * time.Millisecond)
		require.Equal(t, made, o.version(2))
		require.Equal(t, 2, lost)
	})
}

func TestASiloServesTheEntriesOfClients(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t)
		serve := func(commands ...commit.Command) *link.LeaderReply {
			return o.Serve(t.Context(), &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commands...)})
		}
		d := commit.Decision{
			Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: 2}, N: 1},
			Reads:   []commit.Read{{Key: o.keyIn(1)}, {Key: o.keyIn(2)}}, Writes: []commit.Write{{Key: o.keyIn(2)}},
		}
		require.Equal(t, link.LeaderDenied, serve(commit.Register{}, d).Status, "it would take effect in ledger 0")
		require.Equal(t, link.LeaderDenied, serve(d, commit.Confirm{Client: 2}).Status)

		results, err := commit.DecodeResults(serve(d, commit.Confirm{Client: 1, UpTo: 1}).Result)
		require.NoError(t, err)
		require.Equal(t, []commit.Result{{Code: commit.Committed, Attempt: d.Attempt}, {Code: commit.Done}}, results)

		synctest.Wait()
		require.Equal(t, []commit.Read{{Key: o.keyIn(2), Version: d.Attempt}},
			o.Serve(t.Context(), &link.LeaderRequest{Op: link.OpValidate, Reads: d.Reads}).Stale)

		o.fakeLedgers[2].answer = func(commit.Command, func() *link.LeaderReply) *link.LeaderReply {
			return &link.LeaderReply{Status: link.LeaderInDoubt}
		}
		d.Attempt.ID.Seq++
		require.Equal(t, link.LeaderInDoubt, serve(d).Status)
	})
}

func TestASiloDoesNotGuessTheLedgerOfAnUnknownKind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t)
		o.Kinds = map[string]wire.Kind{}
		_, err := o.routerForReads([]commit.Read{{Key: o.keyIn(1)}})
		require.ErrorIs(t, err, wire.ErrNotExecuted)

		o.Kinds["k"] = wire.Kind{}
		_, err = o.routerForReads([]commit.Read{{Key: o.keyIn(1)}})
		require.NoError(t, err)
	})
}
