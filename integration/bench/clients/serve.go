package main

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the two kinds of child processes that measure.go starts: a silo, and a process with many clients that use
// the application of package bank.

const roleSilo, roleClients = "silo", "clients"

var roles = child.Roles{roleSilo: serveSilo, roleClients: serveClients}

// accounts is how many grains and variables there are. The clients use all of them before the first look.
const accounts = 200

func account(i int) bank.AccountID { return bank.AccountID(strconv.Itoa(i)) }

// serveSilo runs a silo. Each request names the file for a heap profile, and is answered with the bytes that live on the heap.
func serveSilo(ctx context.Context, p *child.Parent) error {
	if !strings.Contains(os.Getenv("GODEBUG"), "memprofilerate") {
		runtime.MemProfileRate = 0
	}

	c := silo.Config{Grains: bank.Grains(), Logger: p.Logger(slog.LevelError), HeapFloor: -1} // a floor would count as heap
	return rig.Serve(ctx, p, c, func(ctx context.Context, s *silo.Silo) error {
		p.Tell(s.Addr())
		return child.Answer(ctx, p, func(_ context.Context, file string) (int64, error) { return report.ProfileHeap(file) })
	})
}

// serveClients runs clients until it is told to leave. Then it says how many calls they have made, how many failed,
// and the last error. Its arguments are the silos and the number of clients.
func serveClients(ctx context.Context, p *child.Parent) error {
	n, err := strconv.Atoi(p.Args[1])
	if err != nil {
		return err
	}

	c := cluster.Config{Silos: p.Args[0], Grains: bank.Shared(), Logger: p.Logger(slog.LevelError), HeapFloor: -1}
	clients := make([]*cluster.Client, n)
	if err := rig.Each(ctx, n, n, func(ctx context.Context, i int) (err error) {
		clients[i], err = cluster.Connect(ctx, c)
		return err
	}); err != nil {
		return err
	}

	p.Tell("connected")

	var calls, failed atomic.Int64
	var last atomic.Value // the text of an error
	last.Store("")
	leave := make(chan struct{})
	var all sync.WaitGroup
	for _, client := range clients {
		all.Go(func() {
			for {
				select {
				case <-leave:
					return
				case <-ctx.Done():
					return
				case <-time.After(rand.N(2 * time.Second)):
				}

				calls.Add(1)
				if err := use(ctx, client); err != nil && ctx.Err() == nil {
					failed.Add(1)
					last.Store(err.Error())
				}
			}
		})
	}

	_, _ = p.Hear(ctx) // they leave if the parent has gone, too
	close(leave)
	all.Wait()
	err = child.Together(n, func(i int) error { return clients[i].Close() })
	p.Tell(fmt.Sprintf("%d %d %q", calls.Load(), failed.Load(), last.Load()))

	return err
}

// use does one of the things that clients do.
func use(ctx context.Context, c *cluster.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	a := account(rand.IntN(accounts))
	b := account(rand.IntN(accounts))
	switch rand.IntN(4) {
	case 0:
		_, err := bank.GetAccount(c, a).Balance(ctx)
		return err
	case 1:
		return bank.Sent.At(c, a).Add(ctx, 1)
	case 2:
		_, err := bank.GetAccount(c, a).Deposit(ctx, 1)
		return err
	default: // in a transaction that the client begins
		return txn.Atomic(ctx, c, func(ctx context.Context) error {
			if _, err := bank.GetAccount(c, a).Deposit(ctx, 1); err != nil {
				return err
			}
			_, err := bank.GetAccount(c, b).Deposit(ctx, 1)
			return err
		})
	}
}
