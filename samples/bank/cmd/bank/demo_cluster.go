package main

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/bank"
)

// This file has the cluster of "bank live": several silos in one process, on an in-memory network, with simulated customers. The
// variable and the views give the dashboard some dataflow to show. injectFaults (live.go) causes the faults.

//go:generate go tool grainc .

var (
	// Regulars are the customers that each shop has at present.
	Regulars = variable.By[string](variable.Set[string]("regulars"))
	// Custom counts the regular customers of each shop.
	Custom = flow.CountBy("custom", flow.Each(Regulars), func(e flow.Entry[string, string]) string { return e.Key })
	// Crowded lists the shops that have many regulars.
	Crowded = flow.Filter("crowded", Custom, func(e flow.Entry[string, int64]) bool { return e.Value >= 10 })
)

// demoCluster is a bank on silos in this process, with customers who keep it busy.
type demoCluster struct {
	network       *silo.Network
	configs       []silo.Config
	silos         []atomic.Pointer[silo.Silo] // nil while a silo is down
	shops         []string                    // the first gets three quarters of all payments
	stopCustomers context.CancelFunc
	customers     sync.WaitGroup
}

func nameOf(i int) string { return fmt.Sprintf("silo-%d:7000", i+1) }

// startDemoCluster starts silos and customers. close stops them.
func startDemoCluster(ctx context.Context, n int, shops ...string) (*demoCluster, error) {
	b := &demoCluster{network: silo.NewNetwork(), silos: make([]atomic.Pointer[silo.Silo], n), shops: append(shops, "bakery", "grocer", "florist")}
	var bootstrapSilos []string
	for i := range min(n, 5) {
		bootstrapSilos = append(bootstrapSilos, nameOf(i))
	}

	for i := range n {
		b.configs = append(b.configs, silo.Config{
			Grains: slices.Concat(bank.Grains(), Grains()), Advertise: nameOf(i), Join: strings.Join(bootstrapSilos, ","),
			Network: b.network, Memory: silo.NewMemory(), Logger: slog.New(slog.DiscardHandler),
			Live: silo.Live{Loopback: true, Keys: true, Values: true},
		})
	}

	customerCtx, stopCustomers := context.WithCancel(ctx)
	b.stopCustomers = stopCustomers
	if err := b.repair(ctx); err != nil {
		b.close()
		return nil, err
	}

	for i := range n {
		b.customers.Go(func() { b.serve(customerCtx, i) })
	}

	return b, nil
}

func (b *demoCluster) silo(i int) *silo.Silo { return b.silos[i].Load() }

// serve sends customers to a silo, at about a hundred per second across all silos.
func (b *demoCluster) serve(ctx context.Context, i int) {
	for sleep(ctx, rand.N(time.Duration(len(b.silos))*20*time.Millisecond)) {
		if s := b.silo(i); s != nil {
			b.customers.Go(func() { b.visit(ctx, s) })
		}
	}
}

// visit simulates one customer. Some customers have no money, and faults make calls fail: the dashboard shows both.
func (b *demoCluster) visit(ctx context.Context, s *silo.Silo) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	name := fmt.Sprint("customer-", rand.IntN(500))
	shop := b.shops[0]
	if rand.IntN(4) == 0 {
		shop = b.shops[1+rand.IntN(len(b.shops)-1)]
	}

	switch rand.IntN(4) {
	case 0:
		_ = bank.GetAccount(s, name).Deposit(ctx, 20_00)
		_ = Regulars.At(s, shop).Remove(ctx, name)
	case 1:
		_, _ = dataflow.On(s, Crowded).All(ctx)
		_, _ = bank.GetAccount(s, shop).Statement(ctx)
	default:
		_ = bank.GetAccount(s, name).Pay(ctx, shop, 2_50)
		_ = Regulars.At(s, shop).Add(ctx, name)
	}
}

func (b *demoCluster) drop(from, to int) { b.network.Messages.Drop(nameOf(from), nameOf(to), true) }

func (b *demoCluster) cutOff(i int) {
	for other := range b.silos {
		if other != i {
			b.network.Cut(nameOf(i), nameOf(other))
		}
	}
}

func (b *demoCluster) kill(i int) {
	if s := b.silos[i].Swap(nil); s != nil {
		b.network.Kill(nameOf(i))
		cancelled, cancel := context.WithCancel(context.Background())
		cancel()
		_ = s.Stop(cancelled) // the shutdown is cut short on purpose
	}
}

// repair heals the network, and starts the silos that are not running.
func (b *demoCluster) repair(ctx context.Context) error {
	var starts errgroup.Group
	for i := range b.silos {
		for other := range b.silos {
			b.network.Heal(nameOf(i), nameOf(other))
			b.network.Messages.Drop(nameOf(i), nameOf(other), false)
		}

		if b.silo(i) == nil {
			starts.Go(func() error {
				s, err := silo.Start(ctx, b.configs[i])
				b.silos[i].Store(s)
				return err
			})
		}
	}

	return starts.Wait()
}

func (b *demoCluster) close() {
	b.stopCustomers()
	b.customers.Wait()
	var kills sync.WaitGroup
	for i := range b.silos {
		kills.Go(func() { b.kill(i) })
	}

	kills.Wait()
}
