package silo

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// atTheLeader runs f with the leader of ledger 0 and a client, in a cluster with one ledger and in one with several.
func atTheLeader(t *testing.T, config Config, f func(t *testing.T, s *run, client *actor.Node)) {
	t.Parallel()
	for name, ledgers := range map[string]int{"one ledger": 0, "two ledgers": 2} {
		config := config
		config.Grains = bank.Grains()
		config.Ledgers = ledgers

		t.Run(name, func(t *testing.T) {
			withSilosOf(t, config, func(t *testing.T, runs []*run, client *actor.Node) {
				f(t, runs[slices.IndexFunc(runs, func(s *run) bool { return s.ledgers.LedgerLog.IsLeader() })], client)
			})
		})
	}
}

func askAs(t *testing.T, client *actor.Node, s *run, r *link.LeaderRequest) *link.LeaderReply {
	t.Helper()

	b, err := client.Request(t.Context(), s.self.Addr, link.ServicePropose, r.Append(nil))
	require.NoError(t, err)
	reply, err := link.DecodeLeaderReply(b)
	require.NoError(t, err)
	return reply
}

// A client's view may be older than a silo of an earlier build, whose ledger would halt at the entry.
func TestAClientsEntryNeedsAFormatThatAllSilosKnow(t *testing.T) {
	atTheLeader(t, Config{}, func(t *testing.T, s *run, client *actor.Node) {
		propose := func(c commit.Command) *link.LeaderReply {
			return askAs(t, client, s, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(c)})
		}
		results, err := commit.DecodeResults(propose(commit.Register{}).Result)
		require.NoError(t, err)
		checked := commit.Decision{
			Attempt: commit.Attempt{ID: commit.ID{Client: results[0].Client, Seq: 1}, N: 1},
			Checks:  []commit.Check{{Variable: wire.NewID(bank.Sent.Name, "x")}},
		}

		synctest.Wait() // the silo counts the format again only when time passes
		inside[atomic.Int64](s.membership, "format", "newest").Store(versions.FormatOfChecks - 1)
		reply := propose(checked)
		require.Equal(t, link.LeaderRefused, reply.Status, "the client may try again")
		require.Contains(t, reply.Detail, "does not know entries of format 5. Upgrade or remove it")

		if s.ledgers.Layout.Count == 0 {
			reply = askAs(t, client, s, &link.LeaderRequest{Op: link.OpProposeAll, Proposals: []link.Proposed{
				{Entry: commit.EncodeEntry(checked)}, {Entry: commit.EncodeEntry(commit.Register{})},
			}})
			require.Equal(t, link.LeaderRefused, reply.Outcomes[0].Status)
			require.Equal(t, link.LeaderOK, reply.Outcomes[1].Status)
		}

		s.membership.CountFormat(s.ledgers.LedgerLog)
		require.Equal(t, link.LeaderOK, propose(checked).Status)
	})
}

func TestAValidationGivesNoDeltasOfWhatAClientMayNotRead(t *testing.T) {
	config := Config{AuthorizeRead: func(_ context.Context, r grains.Reading) error {
		if r.Variable.Key() == "secret" {
			return errors.New("not that one")
		}
		return nil
	}}

	atTheLeader(t, config, func(t *testing.T, s *run, client *actor.Node) {
		at := wire.NewCaller(&s.hosts.Engine)
		change := func() { // its check makes the ledger keep deltas
			require.NoError(t, txn.Atomic(t.Context(), at, func(ctx context.Context) error {
				_, err := bank.Sent.At(at, "open").Value(txn.Validate(ctx))
				return errors.Join(err, bank.Sent.At(at, "open").Add(ctx, 1), bank.Sent.At(at, "secret").Add(ctx, 1))
			}))
		}

		open := commit.Check{Variable: wire.NewID(bank.Sent.Name, "open")}
		secret := commit.Check{Variable: wire.NewID(bank.Sent.Name, "secret")}
		validate := func(copies ...commit.Check) *link.LeaderReply {
			return askAs(t, client, s, &link.LeaderRequest{Op: link.OpValidate, Checks: []commit.Check{open}, Copies: copies})
		}
		change()
		open.At = validate().Since.Pos
		secret.At = open.At
		change()
		require.Len(t, validate(open).Since.Deltas, 1)

		reply := validate(open, secret)
		require.Empty(t, reply.Since.Deltas)
		require.Equal(t, link.LeaderDenied, reply.Status)
		require.Contains(t, reply.Detail, "bank.sent/secret: not that one")
	})
}

// Another leader may have committed more by now.
func TestALeaderThatIsCutOffGivesNoCut(t *testing.T) {
	withSilosOf(t, Config{}, func(t *testing.T, runs []*run, _ *actor.Node) {
		s := runs[slices.IndexFunc(runs, func(s *run) bool { return s.ledgers.LedgerLog.IsLeader() })]
		take := func() commit.Moment {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			return s.hosts.Leaders.Lead(ctx, &link.LeaderRequest{Op: link.OpValidate, Cut: commit.ID{Client: 1, Seq: 1}, Reads: []commit.Read{{}}}).Cut
		}
		require.Equal(t, commit.CutAt, take())

		for _, other := range runs {
			if other != s {
				s.config.Network.Cut(s.self.Addr, other.self.Addr)
				defer s.config.Network.Heal(s.self.Addr, other.self.Addr)
			}
		}

		require.Equal(t, commit.NoCut, take())
		require.True(t, s.ledgers.LedgerLog.IsLeader(), "it does not know yet")
	})
}

func TestAClientTakesCutsForItsOwnBlocksAndSeesNoValue(t *testing.T) {
	atTheLeader(t, Config{}, func(t *testing.T, s *run, client *actor.Node) {
		_, err := bank.GetAccount(wire.NewCaller(&s.hosts.Engine), "a").Deposit(t.Context(), 1)
		require.NoError(t, err)
		key := commit.StateKey{Grain: wire.NewID("bank.Account", "a"), State: 1}
		take := func(principal string) *link.LeaderReply {
			number, err := s.hosts.Blocks.RegisterFor(t.Context(), commit.OwnerOf(principal))
			require.NoError(t, err)
			return askAs(t, client, s, &link.LeaderRequest{Op: link.OpValidate, Cut: commit.ID{Client: number, Seq: 1}, Reads: []commit.Read{{Key: key}}})
		}

		own := take("")
		require.NotEqual(t, commit.NoCut, own.Cut)
		require.Len(t, own.Stale, 1)
		require.Nil(t, own.Value)
		require.Equal(t, link.LeaderDenied, take("alice").Status)
	})
}

// Both would let a client delay or fail the transactions of other clients.
func TestOnlySilosPlanAndForgo(t *testing.T) {
	withPeerSilos(t, func(t *testing.T, runs []*run, client *actor.Node) {
		attempt := commit.Attempt{ID: commit.ID{Client: 1, Seq: 1}, N: 1}
		for service, request := range map[actor.Service][]byte{
			link.ServicePlans: link.PlanRequest{
				By:    commit.Holder{Attempt: attempt},
				Steps: []commit.Step{{Grain: wire.NewID("k", "x"), Calls: 1}},
			}.Append(nil),
			link.ServicePropose: (&link.LeaderRequest{Op: link.OpForgo, Forgone: attempt}).Append(nil),
		} {
			for i, s := range runs {
				_, err := client.Request(t.Context(), s.self.Addr, service, request)
				require.ErrorContains(t, err, "only silos may ask this")
				_, err = runs[(i+1)%len(runs)].self.Node.Request(t.Context(), s.self.Addr, service, request)
				require.NoError(t, err)
			}
		}
	})
}
