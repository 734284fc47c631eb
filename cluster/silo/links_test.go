package silo

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
)

// linkedSilos is a cluster whose links a test breaks.
type linkedSilos struct {
	t       *testing.T
	network *Network
	log     transcript
	silos   []*server
}

func startLinkedSilos(t *testing.T, silos int) *linkedSilos {
	c := &linkedSilos{t: t, network: NewNetwork()}
	logger := slog.New(slog.NewTextHandler(&c.log, nil))
	for i := range silos {
		s, err := startServer(t.Context(), Config{Advertise: fmt.Sprintf("s%d:1", i), Join: "s0:1", Network: c.network, Logger: logger})
		require.NoError(t, err)
		t.Cleanup(func() { killServer(s) })
		c.silos = append(c.silos, s)
	}

	time.Sleep(10 * time.Second)
	require.Equal(t, "s0:1", c.status().Leader)
	return c
}

func killServer(s *server) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	s.config.Network.Kill(s.Addr())
	_ = s.Stop(ended) // it has no time to leave
}

func (c *linkedSilos) status() *cluster.Report {
	config := cluster.Config{Silos: "s0:1", Network: c.network.Messages, Logger: slog.New(slog.DiscardHandler)}
	r, err := cluster.Inspect(c.t.Context(), config, cluster.Inspection{})
	require.NoError(c.t, err)
	return r
}

// requireReported checks that the status, the log and the metrics name this link, and that no other link is blamed.
func (c *linkedSilos) requireReported(a, b string) {
	name := fmt.Sprintf("(%s to %s|%[2]s to %[1]s)", a, b)
	require.Regexp(c.t, `level=WARN .* area=network name="`+name, c.log.String())

	metrics := httptest.NewRecorder()
	for _, s := range c.silos {
		s.Handler().ServeHTTP(metrics, httptest.NewRequest("GET", "/metrics", nil))
	}
	require.Regexp(c.t, `martinelli_trouble_seconds{area="network",name="`+name, metrics.Body.String())

	r := c.status()
	require.Regexp(c.t, name, strings.Join(r.Problems, "\n"))
	for _, warning := range r.Troubles {
		if warning.Area == "network" {
			require.Regexp(c.t, name, warning.Name)
		}
	}
}

func TestABrokenLinkIsReported(t *testing.T) {
	t.Parallel()

	oneWay := func(n *Network, a, b string) { n.Messages.Drop(a, b, true) }
	slow := func(n *Network, a, b string) { n.Messages.Delay(a, b, 4*time.Second) }

	onlyCalls := func(n *Network, a, b string) {
		n.Messages.Tamper(func(from, to string, s actor.Service) (bool, time.Duration) {
			return from == a && to == b && s.Channel() == actor.Calls, 0
		})
	}

	for _, test := range []struct {
		name  string
		silos int
		a, b  string
		fault func(n *Network, a, b string)
	}{
		{"between followers", 3, "s1:1", "s2:1", (*Network).Cut},
		{"in one direction", 3, "s1:1", "s2:1", oneWay},
		{"too slow", 3, "s1:1", "s2:1", slow},
		{"only for calls", 3, "s1:1", "s2:1", onlyCalls},
		{"with the leader", 3, "s0:1", "s2:1", (*Network).Cut},
		{"from the leader", 3, "s0:1", "s2:1", oneWay},
		{"to the leader", 3, "s2:1", "s0:1", oneWay},
		{"of two silos", 2, "s0:1", "s1:1", (*Network).Cut},
		{"among sixteen silos", 16, "s7:1", "s8:1", (*Network).Cut},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := startLinkedSilos(t, test.silos)
				test.fault(c.network, test.a, test.b)

				for range 2 { // the report must also last
					time.Sleep(25 * time.Second)
					c.requireReported(test.a, test.b)
				}

				c.network.Heal(test.a, test.b)
				c.network.Messages.Drop(test.a, test.b, false)
				c.network.Messages.Delay(test.a, test.b, 0)
				c.network.Messages.Tamper(nil)
				time.Sleep(10 * time.Second)
				require.Empty(t, c.status().Problems)
			})
		})
	}
}

// The silo keeps its lease and answers requests, but it no longer learns what the ledger commits.
func TestABrokenLinkAtTheLogsPortIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startLinkedSilos(t, 3)
		require.NoError(t, c.silos[0].serving.Load().ledgers.LedgerLog.StepDown())
		time.Sleep(time.Second)
		require.Contains(t, []string{"s1:1", "s2:1"}, c.status().LedgerLeader)

		c.network.withLogAddrs("s1:1", "s2:1", c.network.log.Cut)
		time.Sleep(25 * time.Second)
		c.requireReported("s1:1", "s2:1")
	})
}

// The membership log keeps its leader, so every silo stays active.
func TestALedgerWithoutALeaderIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startLinkedSilos(t, 3)
		for _, s := range c.silos[1:] {
			require.NoError(t, s.serving.Load().ledgers.LedgerLog.Close())
		}

		time.Sleep(25 * time.Second)
		problems := c.status().Problems
		require.Len(t, problems, 1)
		require.Contains(t, problems[0], "the ledger has no known leader")
	})
}

// Without a majority, dead silos stay in the membership. The status must not blame the network for their silence.
func TestDeadSilosAreNoBrokenLinks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startLinkedSilos(t, 3)
		killServer(c.silos[2])
		time.Sleep(30 * time.Second)
		require.NotContains(t, c.log.String(), "area=network")

		killServer(c.silos[1])
		time.Sleep(30 * time.Second)
		require.NotContains(t, strings.Join(c.status().Problems, "\n"), "s0:1 to ")
	})
}

// The others replace its vote, and need nothing of it. But it still runs, and its callers get errors.
func TestASiloThatIsCutOffIsAProblemWithoutAVoteToo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startLinkedSilos(t, 4)
		for _, other := range []string{"s0:1", "s1:1", "s2:1"} {
			c.network.Cut("s3:1", other)
		}

		time.Sleep(30 * time.Second)
		require.Contains(t, strings.Join(c.status().Problems, "\n"), "silo s3:1 answers, but it is dead")
	})
}
