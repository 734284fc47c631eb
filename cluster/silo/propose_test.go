package silo

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func firstResult(t *testing.T, p *link.Proposal) commit.Result {
	reply, err := p.Result()
	require.NoError(t, err)
	results, err := commit.DecodeResults(reply.Result)
	require.NoError(t, err)
	return results[0]
}

// The transaction that a decision waits for may need the turn of another transaction, whose decision was sent together with the
// waiting decision.
func TestADecisionThatIsHeldKeepsNoOtherWaiting(t *testing.T) {
	withPeerSilos(t, func(t *testing.T, runs []*run, _ *actor.Node) {
		for _, s := range runs {
			submit := func(c commit.Command) *link.Proposal {
				return s.hosts.Blocks.Leader.Submit(&link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(c), Locked: true})
			}
			client := firstResult(t, submit(commit.Register{})).Client
			attempt := func(seq uint64) commit.Attempt { return commit.Attempt{ID: commit.ID{Client: client, Seq: seq}, N: 1} }
			decide := func(seq uint64, state uint32, read commit.Attempt) *link.Proposal {
				key := commit.StateKey{Grain: wire.NewID("k", s.self.Addr), State: state}
				return submit(commit.Decision{Attempt: attempt(seq), Reads: []commit.Read{{Key: key, Version: read}}, Writes: []commit.Write{{Key: key}}})
			}

			var none commit.Attempt
			first := decide(1, 1, none)
			held := decide(2, 2, attempt(4))
			beside := decide(3, 3, none)
			require.Equal(t, commit.Committed, firstResult(t, first).Code)
			require.Equal(t, commit.Committed, firstResult(t, beside).Code)
			require.Equal(t, commit.Committed, firstResult(t, decide(4, 2, none)).Code)
			require.Equal(t, commit.Committed, firstResult(t, held).Code)
		}

		synctest.Wait()
		for _, s := range runs {
			require.Zero(t, fieldOf(s.hosts.Leaders, "tickets", "outstanding").Len())
		}
	})
}

func TestEachEntryOfAClientsRequestIsAdmittedByItself(t *testing.T) {
	withPeerSilos(t, func(t *testing.T, runs []*run, client *actor.Node) {
		request := &link.LeaderRequest{Op: link.OpProposeAll, Proposals: []link.Proposed{
			{Entry: commit.EncodeEntry(commit.Left{Silo: "nobody"})}, {Entry: commit.EncodeEntry(commit.Register{})},
		}}
		for _, s := range runs {
			b, err := client.Request(t.Context(), s.self.Addr, link.ServicePropose, request.Append(nil))
			require.NoError(t, err)
			reply, err := link.DecodeLeaderReply(b)
			require.NoError(t, err)
			second := link.LeaderElsewhere
			if s.ledgers.LedgerLog.IsLeader() {
				second = link.LeaderOK
			}

			require.Equal(t, []link.LeaderStatus{link.LeaderDenied, second}, []link.LeaderStatus{reply.Outcomes[0].Status, reply.Outcomes[1].Status})
		}
	})
}
