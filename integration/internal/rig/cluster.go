package rig

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// Quiet logs nothing.
var Quiet = slog.New(slog.DiscardHandler)

// Cluster is silos in this process. One goroutine starts and ends them. A method that takes the numbers of some silos works
// on all if it gets none.
type Cluster struct {
	Network *silo.Network // nil over TCP
	Configs []silo.Config // what each silo starts with next
	Silos   []*silo.Silo  // nil for one that is down
}

// Start starts n silos on a network in memory. If one fails, the others are killed.
func Start(ctx context.Context, n int, base silo.Config) (*Cluster, error) {
	c := New(base, Addrs(n, "silo-%d:7000")...)
	if err := c.Start(ctx); err != nil {
		c.Kill()
		return nil, err
	}

	return c, nil
}

// Addrs formats the numbers from 0 to n-1.
func Addrs(n int, format string) (addrs []string) {
	for i := range n {
		addrs = append(addrs, fmt.Sprintf(format, i))
	}
	return addrs
}

// New returns silos on a network in memory, and starts none. Base has what they share. By default they get a new Network,
// Join lists them all, and they log nothing. Their data is in memory, or in the folders silo-0 and so on of base.DataDir.
func New(base silo.Config, addrs ...string) *Cluster {
	base.Network = cmp.Or(base.Network, silo.NewNetwork())
	return configure(base, addrs)
}

// OverTCP is [New] for n silos on loopback.
func OverTCP(n int, base silo.Config) (*Cluster, error) {
	addrs, err := child.SiloAddrs(n)
	return configure(base, addrs), err
}

func configure(base silo.Config, addrs []string) *Cluster {
	base.Join, base.Logger = cmp.Or(base.Join, strings.Join(addrs, ",")), cmp.Or(base.Logger, Quiet)
	c := &Cluster{Network: base.Network, Silos: make([]*silo.Silo, len(addrs))}
	for i, addr := range addrs {
		config := base
		if c.Network == nil {
			config.Listen = addr
		} else {
			config.Advertise = addr
		}

		if base.DataDir == "" {
			config.Memory = silo.NewMemory()
		} else {
			config.DataDir = dataDir(base.DataDir, i)
		}

		c.Configs = append(c.Configs, config)
	}

	return c
}

func dataDir(parent string, i int) string { return filepath.Join(parent, fmt.Sprint("silo-", i)) }

// Start starts silos at once, because none serves without a majority. Those that start stay up if another fails.
func (c *Cluster) Start(ctx context.Context, some ...int) error {
	some = c.orAll(some)
	return child.Together(len(some), func(n int) (err error) {
		c.Silos[some[n]], err = silo.Start(ctx, c.Configs[some[n]])
		return err
	})
}

// Stop stops silos gracefully, all at the same time. If they stopped one by one, the last would wait for a majority that is
// gone. It skips those that are down.
func (c *Cluster) Stop(ctx context.Context, some ...int) error {
	some = c.orAll(some)
	return child.Together(len(some), func(n int) error {
		s := c.Silos[some[n]]
		if s == nil {
			return nil
		}

		c.Silos[some[n]] = nil
		return s.Stop(ctx)
	})
}

// Close stops all silos, and gives them 30 seconds.
func (c *Cluster) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	return c.Stop(ctx)
}

// Kill ends silos as SIGKILL would. Over TCP they only stop without handing anything over.
func (c *Cluster) Kill(some ...int) {
	dead, cancel := context.WithCancel(context.Background())
	cancel()

	for _, i := range c.orAll(some) {
		if c.Network != nil && c.Silos[i] != nil {
			c.Network.Kill(c.Configs[i].Advertise)
		}
		_ = c.Stop(dead, i) // it says that it was cut short
	}
}

func (c *Cluster) orAll(some []int) []int {
	if len(some) == 0 {
		for i := range c.Silos {
			some = append(some, i)
		}
	}

	return some
}

// Connect returns a client, which the caller closes. The rig sets the fields Silos, Network and Logger.
func (c *Cluster) Connect(ctx context.Context, config cluster.Config) (*cluster.Client, error) {
	config.Silos = c.Configs[0].Join
	config.Logger = c.Configs[0].Logger
	if c.Network == nil {
		return cluster.Connect(ctx, config)
	}

	return c.Network.Connect(ctx, config)
}
