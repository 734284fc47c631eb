package churn

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// cluster is a cluster in memory that silos join and leave for good, which graintest does not offer.
type cluster struct {
	t         *testing.T
	network   *silo.Network
	silos     []*silo.Silo // those that are up, oldest first
	started   int
	variables int64
	configure func(*silo.Config) // changes the configuration of each new silo
}

// start starts a cluster, and writes each of that many variables once. It must be called under synctest.
func start(t *testing.T, silos int, variables int64, configure func(*silo.Config)) *cluster {
	c := &cluster{t: t, network: silo.NewNetwork(), variables: variables, configure: configure}
	t.Cleanup(func() {
		c.kill(c.silos...)
		time.Sleep(time.Minute)
	})

	c.add(silos)
	time.Sleep(5 * time.Second)

	c.eachVariable(func(key int64) error {
		if key%2 == 0 {
			return Sold.At(c.silos[0], key).Add(t.Context(), 1)
		}
		return Returned.At(c.silos[0], key).Add(t.Context(), 1)
	})
	time.Sleep(3 * time.Second)

	return c
}

func (c *cluster) eachVariable(do func(key int64) error) {
	var all errgroup.Group
	all.SetLimit(100)

	for key := range c.variables {
		all.Go(func() error { return do(key) })
	}

	require.NoError(c.t, all.Wait())
}

// requireAllWrites checks that the newest silo reads each variable as start has written it.
func (c *cluster) requireAllWrites() {
	reader := c.silos[len(c.silos)-1]
	c.eachVariable(func(key int64) error {
		family := Sold
		if key%2 == 1 {
			family = Returned
		}

		value, err := family.At(reader, key).Value(c.t.Context())
		if err == nil && value != 1 {
			return fmt.Errorf("variable %d is %d instead of 1", key, value)
		}
		return err
	})
}

// add starts n silos at once, each with a new store and a new address.
func (c *cluster) add(n int) {
	added := make([]*silo.Silo, n)

	var all errgroup.Group
	for i := range added {
		config := silo.Config{
			Grains: Grains(), Network: c.network, Logger: slog.New(slog.DiscardHandler),
			Advertise: fmt.Sprintf("silo-%d:7000", c.started), Join: "silo-0:7000,silo-1:7000,silo-2:7000",
		}
		c.configure(&config)
		c.started++

		all.Go(func() (err error) {
			added[i], err = silo.Start(c.t.Context(), config)
			return err
		})
	}

	err := all.Wait()
	c.silos = append(c.silos, slices.DeleteFunc(added, func(s *silo.Silo) bool { return s == nil })...)
	require.NoError(c.t, err)
}

// takeNewest removes the newest silo from the list of those that are up. The caller stops it.
func (c *cluster) takeNewest() *silo.Silo {
	last := len(c.silos) - 1
	newest := c.silos[last]
	c.silos = slices.Delete(c.silos, last, last+1)

	return newest
}

// kill ends silos as a crash does.
func (c *cluster) kill(silos ...*silo.Silo) {
	for _, s := range silos {
		c.network.Kill(s.Addr())
	}

	ended, cancel := context.WithCancel(context.Background())
	cancel()
	for _, s := range silos {
		_ = s.Stop(ended) // it cannot shut down gracefully
	}
}

// received returns the "bytes" or "messages" that the silos have received from each other, apart from the Raft logs.
func (c *cluster) received(unit string) (total float64) {
	for _, s := range c.silos {
		response := httptest.NewRecorder()
		s.Handler().ServeHTTP(response, httptest.NewRequest("GET", "/metrics", nil))

		for line := range strings.Lines(response.Body.String()) {
			if strings.HasPrefix(line, "martinelli_received_"+unit+"_total") {
				n, err := strconv.ParseFloat(strings.Fields(line)[1], 64)
				require.NoError(c.t, err)
				total += n
			}
		}
	}

	require.Positive(c.t, total, "the silos report no traffic")
	return total
}

// attr reports a figure to the benchmark.
func attr(t *testing.T, name string, value float64) {
	t.Attr(name, strconv.FormatFloat(value, 'f', -1, 64))
}
