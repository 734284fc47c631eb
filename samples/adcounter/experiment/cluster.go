package experiment

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

// Cluster is where an experiment runs.
type Cluster struct {
	// Client books the advertisements and reads the counters.
	Client variable.Place
	// Silos are the silos across which the phones are distributed.
	Silos []*silo.Silo
}

// withCluster calls use with three silos, and stops them afterwards. Their network and disks are in memory. No phone
// takes more than allowance at once.
func withCluster(ctx context.Context, allowance int, use func(Cluster) error) error {
	addrs := []string{"silo-0:7000", "silo-1:7010", "silo-2:7020"}
	join := strings.Join(addrs, ",")
	network := silo.NewNetwork()
	logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	silos := make([]*silo.Silo, len(addrs))
	defer stop(silos)

	starts, startCtx := errgroup.WithContext(ctx)
	for i, addr := range addrs {
		starts.Go(func() (err error) {
			silos[i], err = silo.Start(startCtx, silo.Config{
				Grains: adcounter.Grains(), Rules: adcounter.Rules(uint64(allowance)),
				Advertise: addr, Join: join, Network: network, Memory: silo.NewMemory(), Logger: logger,
			})
			return err
		})
	}

	if err := starts.Wait(); err != nil {
		return err
	}

	client, err := cluster.Connect(ctx, cluster.Config{Grains: adcounter.Shared(), Silos: join, Network: network.Messages, Logger: logger})
	if err != nil {
		return err
	}

	return errors.Join(use(Cluster{client, silos}), client.Close())
}

// stop stops the silos immediately, without moving their data.
func stop(silos []*silo.Silo) {
	cancelled, cancel := context.WithCancel(context.Background())
	cancel()

	for _, s := range silos {
		if s != nil {
			_ = s.Stop(cancelled) // the error only reports that the shutdown was cut short
		}
	}
}
