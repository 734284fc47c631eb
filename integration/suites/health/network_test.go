package health

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

var quiet = slog.New(slog.DiscardHandler)

// statusWithout inspects the cluster from a machine that does not reach some silos.
func (w *world) statusWithout(unreached ...string) *cluster.Report {
	const admin = "admin:1"
	for _, addr := range unreached {
		w.network.Messages.Cut(admin, addr)
		defer w.network.Messages.Heal(admin, addr)
	}

	config := cluster.Config{Silos: "a:1,b:1,c:1", Network: w.network.Messages, Listen: admin, Logger: quiet}
	r, err := cluster.Inspect(w.t.Context(), config, cluster.Inspection{})
	require.NoError(w.t, err)
	return r
}

func TestALeaderThatTheStatusDoesNotReachStillLeads(t *testing.T) {
	run(t, silo.Config{Ledgers: 2}, func(_ context.Context, w *world) {
		t := w.t
		time.Sleep(time.Minute) // the ledgers spread over the silos
		whole := w.statusWithout()
		require.Empty(t, whole.Problems)

		r := w.statusWithout(whole.Leader)
		require.Equal(t, whole.Leader, r.UnreachedLeader)
		require.Contains(t, r.Problems, "the other silos follow silo "+whole.Leader+" as the leader of the membership log, but it does not answer this machine")
		require.Equal(t, whole.LedgerLeader, w.statusWithout(whole.LedgerLeader).UnreachedLedgerLeader)

		leader := whole.Ledgers[0].Leader
		require.Contains(t, w.statusWithout(leader).Problems, "the leader of ledger 1 is unknown: it may be silo "+leader+", which does not answer")

		for _, unreached := range [][]string{{"a:1"}, {"b:1"}, {"c:1"}, {"a:1", "b:1"}, {"a:1", "c:1"}, {"b:1", "c:1"}} {
			problems := strings.Join(w.statusWithout(unreached...).Problems, "\n")
			require.Contains(t, problems, "silo "+unreached[0]+" does not answer")
			require.NotContains(t, problems, "has no leader")
			require.NotContains(t, problems, "Nothing can be decided")
		}
	})
}

func TestTheSurvivorsReportADeadSilo(t *testing.T) {
	run(t, silo.Config{}, func(_ context.Context, w *world) {
		require.NotRegexp(w.t, `martinelli_silo_down\S+ 1`, w.metrics())

		w.kill(2)
		time.Sleep(30 * time.Second)

		for _, metrics := range w.get("/metrics") {
			require.Contains(w.t, metrics, `martinelli_silo_down{silo="b:1"} 0`)
			require.Contains(w.t, metrics, `martinelli_silo_down{silo="c:1"} 1`)
		}
	})
}

func TestASiloThatWasScaledDownIsNotReportedAsDown(t *testing.T) {
	run(t, silo.Config{}, func(ctx context.Context, w *world) {
		fourth, err := silo.Start(ctx, silo.Config{Grains: Grains(), Advertise: "d:1", Join: "a:1", Network: w.network, Logger: quiet})
		require.NoError(w.t, err)
		time.Sleep(10 * time.Second)

		require.NoError(w.t, fourth.Stop(ctx))
		time.Sleep(30 * time.Second)

		require.Empty(w.t, w.statusWithout().Problems)
		require.NotRegexp(w.t, `martinelli_silo_down\S+ 1`, w.metrics())
	})
}

func TestASiloThatCannotJoinSaysWhy(t *testing.T) {
	for _, c := range []struct {
		own, join string
		want      string
	}{
		{"[::1]:7000", "127.0.0.1:7010,127.0.0.1:7020", "[127.0.0.1:7010 127.0.0.1:7020] are ignored, because this silo's own, [::1]:7000, is of"},
		{"127.0.0.1:7000", "[::1]:7010", "is of the other IP version"},
		{"a:1", "b:1", "b:1 does not answer"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()

			var w world
			logger := slog.New(slog.NewTextHandler(&w, nil))
			_, err := silo.Start(ctx, silo.Config{Advertise: c.own, Join: c.join, Network: silo.NewNetwork(), Logger: logger})
			require.Error(t, err)

			require.Contains(t, w.log(), c.want)
			require.Less(t, strings.Count(w.log(), "\n"), 15)
		})
	}
}
