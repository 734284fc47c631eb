package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/txn"
)

// serveCommand, as the first argument, makes the program a child of another; it is not for people. A role follows.
const (
	serveCommand = "serve"
	roleSilo     = "silo"
	roleClients  = "clients"
)

// accounts is how many grains and variables there are. The clients use all of them before the first look.
const accounts = 200

func account(i int) bank.AccountID { return bank.AccountID(strconv.Itoa(i)) }

func serve(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lines := make(chan string) // not buffered: who wants a line waits for it
	go func() {
		defer cancel()
		for in := bufio.NewScanner(stdin); in.Scan(); {
			select {
			case lines <- in.Text():
			case <-ctx.Done():
				return
			}
		}
	}()
	log := slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	switch {
	case len(args) == 4 && args[0] == roleSilo:
		return serveSilo(ctx, silo.Config{Listen: args[1], Join: args[2], DataDir: args[3], Logger: log}, lines, stdout)
	case len(args) == 3 && args[0] == roleClients:
		n, err := strconv.Atoi(args[2])
		if err != nil {
			return err
		}
		return serveClients(ctx, cluster.Config{Silos: args[1], Logger: log}, n, lines, stdout)
	}
	return fmt.Errorf("no role %q", args)
}

// serveSilo runs a silo. To each line, the name of a file for a heap profile, it answers with the MiB that live on the heap.
func serveSilo(ctx context.Context, c silo.Config, lines <-chan string, stdout io.Writer) error {
	if !strings.Contains(os.Getenv("GODEBUG"), "memprofilerate") {
		runtime.MemProfileRate = 0
	}
	c.Grains, c.HeapFloor = bank.Grains(), -1 // which would count as heap
	s, err := silo.Start(ctx, c)
	if err != nil {
		return err
	}
	fmt.Fprintln(stdout, s.Addr())
	for err == nil {
		select {
		case file := <-lines:
			var heap float64
			if heap, err = profile(file); err == nil {
				fmt.Fprintln(stdout, heap)
			}
			continue
		case <-ctx.Done():
		case err = <-s.Failed():
		}
		break
	}
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), child.StopWithin/2)
	defer cancel()
	return errors.Join(err, s.Stop(bounded))
}

// profile writes a heap profile and then returns all garbage to the system, the profiler's too.
func profile(file string) (heap float64, err error) {
	f, err := os.Create(file)
	if err != nil {
		return 0, err
	}
	runtime.GC()
	runtime.GC() // the second empties pools
	err = errors.Join(pprof.Lookup("heap").WriteTo(f, 0), f.Close())
	debug.FreeOSMemory()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / (1 << 20), err
}

// serveClients runs clients until it is told to leave. Then it says how many calls they have made, how many failed,
// and the last error.
func serveClients(ctx context.Context, c cluster.Config, n int, lines <-chan string, stdout io.Writer) error {
	c.Grains, c.HeapFloor = bank.Shared(), -1
	clients := make([]*cluster.Client, n)
	connecting, start := errgroup.WithContext(ctx)
	for i := range clients {
		connecting.Go(func() (err error) {
			clients[i], err = cluster.Connect(start, c)
			return err
		})
	}
	if err := connecting.Wait(); err != nil {
		return err
	}
	fmt.Fprintln(stdout, "connected")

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
	select {
	case <-lines:
	case <-ctx.Done():
	}
	close(leave)
	all.Wait()
	var closing errgroup.Group
	for _, client := range clients {
		closing.Go(client.Close)
	}
	err := closing.Wait()
	fmt.Fprintf(stdout, "%d %d %q\n", calls.Load(), failed.Load(), last.Load())
	return err
}

// use does one of the things that clients do.
func use(ctx context.Context, c *cluster.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	a, b := account(rand.IntN(accounts)), account(rand.IntN(accounts))
	switch rand.IntN(4) {
	case 0:
		_, err := bank.GetAccount(c, a).Balance(ctx)
		return err
	case 1:
		return bank.Sent.At(c, a).Add(ctx, 1)
	case 2:
		_, err := bank.GetAccount(c, a).Deposit(ctx, 1)
		return err
	default: // in a block of the client's own
		return txn.Atomic(ctx, c, func(ctx context.Context) error {
			if _, err := bank.GetAccount(c, a).Deposit(ctx, 1); err != nil {
				return err
			}
			_, err := bank.GetAccount(c, b).Deposit(ctx, 1)
			return err
		})
	}
}
