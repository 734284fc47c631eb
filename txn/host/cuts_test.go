package host

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestCutsAreBoundedInTimeAndSize(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, d := coordinator(t, faults{})
		big := func(name string, size int) commit.Read {
			read := commit.Read{Key: commit.StateKey{Grain: wire.NewID("k", name), State: 1}}
			_, err := c.Write(t.Context(), []commit.Read{read}, []commit.Write{{Key: read.Key, Value: make([]byte, size)}})
			require.NoError(t, err)
			return read
		}

		var reads []commit.Read
		for i := range 34 {
			reads = append(reads, big(fmt.Sprint(i), 1<<20))
		}

		var cuts Cuts
		take := func(txnSeq uint64, reads []commit.Read) commit.Moment {
			return cuts.Take(d.ledger, &link.LeaderRequest{Cut: commit.ID{Seq: txnSeq}, Reads: reads}, 0).Cut
		}
		kept := func(txnSeq uint64) bool {
			return cuts.Load(d.ledger, &link.LeaderRequest{Cut: commit.ID{Seq: txnSeq}, Key: reads[10].Key}) != nil
		}
		require.Equal(t, commit.NoCut, take(1, reads[:32]))
		require.Equal(t, commit.CutAt, take(1, slices.Repeat(reads[10:11], 40)), "a state counts once")

		for txnSeq := range uint64(3) {
			require.Equal(t, commit.CutAt, take(2+txnSeq, reads[:31]))
		}

		require.True(t, kept(1), "cuts share values")
		take(5, reads[3:])
		time.Sleep(time.Second)
		take(6, reads[:31])
		require.Equal(t, []bool{false, true, true}, []bool{kept(4), kept(5), kept(6)})

		time.Sleep(commit.CutLife - time.Second)
		require.Equal(t, []bool{false, true}, []bool{kept(5), kept(6)})
		time.Sleep(time.Second)
		require.False(t, kept(6))

		time.Sleep(commit.CutLife + time.Second)
		cuts.mu.Lock()
		defer cuts.mu.Unlock()

		require.Zero(t, len(cuts.young)+len(cuts.old)+len(cuts.counted))
	})
}

// The state changes all the time, and the variable every 20 ms. The ledger's position is the time in milliseconds.
func TestASlowReaderOfACutIsNotStarvedByAVariable(t *testing.T) {
	t.Parallel()
	for name, readsState := range map[string]func(try int) bool{
		"it reads the state":         func(int) bool { return true },
		"it reads the state no more": func(try int) bool { return try == 1 },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, d := coordinator(t, faults{})
				c.Format = func() int { return checksFormat }
				began := time.Now()
				tries := 0

				pos := func() uint64 { return 1 + uint64(time.Since(began).Milliseconds()) }
				c.Leader.Local = func(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply {
					reply := &link.LeaderReply{Status: link.LeaderOK, Since: commit.Since{Pos: pos()}}
					switch {
					case r.Op != link.OpValidate:
						return d.do(ctx, r)
					case r.Cut != commit.ID{}:
						reply.Cut = commit.CutAt
					default:
						reply.Stale = r.Reads
						reply.Since.Changed = len(r.Checks) > 0 && r.Checks[0].At/20 != pos()/20
					}

					return reply
				}

				require.NoError(t, c.Atomic(bounded(t, 5*time.Second), wire.Closure{ReadOnly: true, Run: func(ctx context.Context) error {
					in := link.BranchOf(wire.BlockOf(ctx))
					grain := wire.NewID("k", "x")
					tries++
					if readsState(tries) {
						in.Merge(commit.Record{
							Participant: commit.Participant{Node: "here", Grain: grain, Activation: 1}, Revision: 1,
							Reads: []commit.Read{{Key: commit.StateKey{Grain: grain, State: 1}}},
						})
					}

					time.Sleep(50 * time.Millisecond)
					in.Check(commit.Check{Variable: wire.NewID("v", "x"), At: pos()})
					return nil
				}}, nil))

				require.LessOrEqual(t, tries, int(tuning.Get().CutTries)+1)
			})
		})
	}
}

// Over several ledgers, the states may be of a later moment than the position of the variables.
func TestCopiesAreOfACutOnlyIfThatIsAtTheirPosition(t *testing.T) {
	t.Parallel()
	checks := []commit.Check{{At: 7}}
	require.True(t, (&cut{Cut: commit.Cut{Moment: commit.CutAt, Pos: 7}}).isAt(checks))
	require.False(t, (&cut{Cut: commit.Cut{Moment: commit.CutAfter, Pos: 7}}).isAt(checks))
	require.False(t, (&cut{Cut: commit.Cut{Moment: commit.CutAt, Pos: 8}}).isAt(checks))
}

// An older leader does not order decisions, and would let a successor overtake the transaction that it builds on.
func TestLocksArePassedOnOnlyUnderALeaderThatTakesAll(t *testing.T) {
	t.Parallel()
	for _, takesAll := range []bool{false, true} {
		c, d := coordinator(t, faults{})
		c.Silo = true

		d.answer = func(_ commit.Command, apply func() *link.LeaderReply) *link.LeaderReply {
			reply := apply()
			reply.TakesAll = takesAll
			return reply
		}

		ctx := bounded(t, time.Minute)
		require.NoError(t, c.Atomic(ctx, write(new(int), "x"), nil))
		require.NoError(t, c.Atomic(ctx, wire.Closure{Run: func(ctx context.Context) error {
			require.Equal(t, takesAll, link.BranchOf(wire.BlockOf(ctx)).Mode&link.ModePass != 0)
			return nil
		}}, nil))
	}
}
