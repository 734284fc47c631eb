package grains

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/inbox"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has bench work, which checks that one key whose subscriber always fails does not hold up the other keys of a
// stream. An inbox.Office supplies what the subscribing grains do with an event.

const (
	manyKeys = 1000
	// deliverWithin ends a round in which the failing key holds others up.
	deliverWithin = 20 * time.Second
)

// Work is bench work.
var Work = report.Benchmark{
	Name: "bench work", Results: "work.json",
	About: "Measures how far a key that fails slows a stream; some minutes.",
	Parts: func(r *report.Run) []report.Part { return []report.Part{{Name: "keys", Measure: run{Run: r}.keys}} },
}

// keys compares the rate at which three silos deliver a backlog to 999 keys, with and without a thousandth key whose
// method fails for ever. That key has as many events as each other one, among theirs. Methods wait until all silos have
// started, and the time runs from then to the last event. The two cases run in turns, and the medians count.
func (r run) keys(ctx context.Context) error {
	each, rounds := 60, 5 // a sixteenth of the stream then has several times the events that are read ahead
	if r.Short {
		each = 20
		rounds = 1
	}

	server, stop, err := broker(r.Dir, false)
	if err != nil {
		return err
	}
	defer stop()

	section := &report.Section{Title: "Events a second to 999 keys, three silos", Columns: report.Row{"provider", "alone", "beside a key that fails"}}
	r.Sections = append(r.Sections, section)

	for _, name := range []string{"memory", "NATS"} {
		r.Say("keys: %s", name)
		var rates [2][]float64
		for n := range 2 * rounds {
			provider := stream.NewMemory()
			if name == "NATS" {
				provider = natsstream.New(natsstream.Config{URL: server.ClientURL(), Prefix: "round" + strconv.Itoa(n)})
			}

			rate, err := deliverBacklog(ctx, provider, each, n%2 == 1)
			if err != nil {
				return err
			}

			rates[n%2] = append(rates[n%2], rate)
		}

		alone := stats.Median(rates[0])
		beside := stats.Median(rates[1])
		section.Rows = append(section.Rows, report.Row{name, report.Number(alone), report.Number(beside)})
		r.AtLeast("events a second to other keys, with one of 1,000 failing for ever / without it, in "+name, beside/alone, 0.8)
	}

	return nil
}

// deliverBacklog returns the events a second that the keys get which do not fail.
func deliverBacklog(ctx context.Context, provider grains.EventProvider, each int, failing bool) (float64, error) {
	var left atomic.Int64
	left.Store(int64((manyKeys - 1) * each))
	got := map[string]int{} // by key, so that an event that comes again does not count
	var mu sync.Mutex
	started, done := make(chan struct{}), make(chan struct{})
	office := &inbox.Office{Name: "keys", Receive: func(_ context.Context, key, text string) error {
		<-started
		if key == "keys/0" {
			return errors.New("this key fails for ever")
		}

		n, err := strconv.Atoi(text)
		mu.Lock()
		defer mu.Unlock()

		if n == got[key] {
			got[key]++
			if left.Add(-1) == 0 {
				close(done)
			}
		}

		return err
	}}
	defer office.Open()()

	if err := fill(ctx, provider, office, each, failing); err != nil {
		return 0, err
	}

	runtime.GC()
	c, err := rig.Start(ctx, 3, silo.Config{Grains: inbox.Grains(), Streams: provider})
	began := time.Now()
	close(started)

	if err != nil {
		return 0, err
	}
	defer c.Kill()

	select {
	case <-done:
		return float64((manyKeys-1)*each) / time.Since(began).Seconds(), nil
	case <-time.After(deliverWithin):
		return 0, fmt.Errorf("%d events have not arrived after %v", left.Load(), deliverWithin)
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// fill stores the backlog: one event of each key, and then the next of each.
func fill(ctx context.Context, provider grains.EventProvider, office *inbox.Office, each int, failing bool) error {
	log, err := provider.Open(wire.EventSite{Logger: rig.Quiet})
	if err != nil {
		return err
	}
	defer log.Close(ctx)

	errs := make([]error, manyKeys)
	for n := 0; n < each && errors.Join(errs...) == nil; n++ {
		var round sync.WaitGroup
		for k := range manyKeys {
			if k > 0 || failing {
				round.Go(func() {
					_, errs[k] = log.Append(ctx, "notes", wire.Event{Key: office.Key(strconv.Itoa(k)), Data: fmt.Appendf(nil, "%0100d", n)})
				})
			}
		}

		round.Wait()
	}

	return errors.Join(errs...)
}
