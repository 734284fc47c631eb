package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	files "github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/integration/internal/register"
	"github.com/martinelli-go/martinelli/integration/internal/tally"
	"github.com/martinelli-go/martinelli/integration/search/chaos/internal/lists"
)

// This file is the program in its role as a silo; member.start (child.go) starts it. The parent sends commands as lines on
// stdin (the constants tell…), and the silo answers on stdout (says…). On command it stalls its disk, or stops its own
// process in the middle of a turn.

// serveCommand, as the first argument, makes the program one of the silos; it is not for people.
const serveCommand = "serve"

// What a silo and the process that started it say to each other, a line each.
const (
	saysServing  = "serving"
	saysStopping = "stopping in a turn"
	saysNeeds    = "the zone is needed"
	saysSpares   = "the zone can be lost"
	saysInLane   = "attempts in the lane: " // since it last said so
	tellZone     = "say whether this zone is needed: "
	tellStop     = "stop in a turn: " // and its kind
	tellStall    = "stall the disk: " // which operations, and in which store
)

// serve is one run of one silo, until stdin ends or ctx does.
func serve(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	flags := flag.NewFlagSet(serveCommand, flag.ContinueOnError)
	flags.SetOutput(stderr)
	number := flags.Int("silo", 0, "which of the silos, from 1")
	listen := flags.String("listen", "", "host:port")
	advertise := flags.String("advertise", "", "host:port, by name")
	join := flags.String("join", "", "what all advertise")
	dir := flags.String("dir", "", "its data")
	file := flags.String("journal", "", "where turns are noted")
	fault := flags.String("mutate", "", "the safety check that is switched off")
	ledgers := flags.Int("ledgers", 0, "among how many ledgers transactional state is divided")
	zone := flags.String("zone", "", "where it runs")
	balance := flags.Duration("balance", 0, "how often slots may move by load")
	follow := flags.Bool("follow", false, "let placement follow transactions")
	placed := flags.Bool("placed", false, "keep lists, accounts and tallies with their ledgers")
	flags.Func("tunings", "a choice for tuning.Set", tuning.Set)

	if err := flags.Parse(args); err != nil {
		return err
	}
	if err := switchOff(*fault); err != nil {
		return err
	}

	net.DefaultResolver = resolver(*number)
	journal, err := register.Create(*file, int64(*number), register.Now())
	if err != nil {
		return err
	}

	stop := &stopper{stdout: stdout}
	journal.Middle = stop.inTurn

	stalling := files.NewStalling(files.OS)
	files.OS = stalling

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var serving atomic.Pointer[silo.Silo]
	go func() { // ends with stdin, hence with the process at the latest
		defer cancel()

		for in := bufio.NewScanner(stdin); in.Scan(); {
			if kind, ok := strings.CutPrefix(in.Text(), tellStop); ok {
				stop.arm(register.Kind(kind))
			}
			if zone, ok := strings.CutPrefix(in.Text(), tellZone); ok && serving.Load() != nil {
				fmt.Fprintln(stdout, answerZone(serving.Load(), zone))
			}

			if what, ok := strings.CutPrefix(in.Text(), tellStall); ok {
				var h hang
				_, _ = fmt.Sscan(what, &h.Ops, &h.Below) // the store may be left out
				stalling.Stall(filepath.Join(*dir, h.Below), h.Ops)
			}
		}
	}()

	starting, started := context.WithTimeout(ctx, startWithin)
	defer started()

	s, err := silo.Start(starting, silo.Config{ // without incoming interceptors: with one, no turn ends early
		Grains: hosted(journal, *placed), Listen: *listen, Advertise: *advertise, Join: *join, DataDir: *dir, Ledgers: *ledgers, Zone: *zone,
		BalanceEvery: *balance, FixedPlacement: !*follow, Logger: slog.New(slog.NewTextHandler(stderr, nil)),
	})
	if err != nil {
		return err
	}

	serving.Store(s)
	fmt.Fprintln(stdout, saysServing)
	if *placed {
		go reportSerial(ctx, s.Handler(), stdout)
	}

	select {
	case <-ctx.Done():
	case err = <-s.Failed():
	}

	bounded, stopped := context.WithTimeout(context.WithoutCancel(ctx), turnsWithin)
	defer stopped()

	// The stacks show what a late stop waits for. After the deadline they would be gone.
	defer time.AfterFunc(turnsWithin-time.Second, func() { _ = pprof.Lookup("goroutine").WriteTo(stderr, 1) }).Stop()

	if stopErr := s.Stop(bounded); err == nil {
		err = stopErr
	}

	return err
}

// hosted is everything that the silos host; j is nil where only its outlines matter. Placed is as if all kinds but the
// registers had //grain:place ledger. Registers stay spread: they show which silos serve, and how soon one takes over.
func hosted(j *register.Journal, placed bool) []grains.Kind {
	kinds := slices.Concat(lists.Grains(), tally.Grains(), bank.Grains())
	for _, k := range kinds {
		if g := k.Grain(); g != nil {
			g.WithLedger = placed
		}
	}

	return append(register.Grains(j), kinds...)
}

// stopper stops its process in the middle of a turn.
type stopper struct {
	stdout io.Writer
	order  atomic.Pointer[order] // nil while there is none
}

// order says in which turn to stop.
type order struct {
	kind  register.Kind
	until int64 // by register.Now
}

// arm makes the next turn of a kind stop the process. The order expires, because the parent soon gives up waiting and would
// not continue the process.
func (s *stopper) arm(kind register.Kind) {
	s.order.Store(&order{kind, register.Now() + int64(turnWithin)})
}

// inTurn is called in the middle of each turn of a register. If it stops the process, it returns after the parent's SIGCONT.
func (s *stopper) inTurn(kind register.Kind) {
	o := s.order.Load()
	if o == nil || o.kind != kind || register.Now() > o.until || !s.order.CompareAndSwap(o, nil) {
		return
	}

	fmt.Fprintln(s.stdout, saysStopping)
	if err := stopSelf(); err != nil {
		panic(fmt.Errorf("this process cannot stop itself: %w", err))
	}

	time.Sleep(time.Millisecond) // the other threads are stopped by now; this one too, before it goes on
}
