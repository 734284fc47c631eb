package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/integration/bench/grains/internal/clocks"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

const (
	publishers = 256
	listeners  = 1000
)

// broker starts a server that acknowledges what its disk has.
func broker() (s *server.Server, stop func(), err error) {
	dir, err := os.MkdirTemp("", "benchgrains-")
	if err != nil {
		return nil, nil, err
	}
	s, err = server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoLog: true, NoSigs: true, JetStream: true, StoreDir: dir, SyncAlways: true})
	if err != nil {
		return nil, nil, errors.Join(err, os.RemoveAll(dir))
	}
	s.Start()
	stop = func() { s.Shutdown(); s.WaitForShutdown(); _ = os.RemoveAll(dir) }
	if !s.ReadyForConnections(20 * time.Second) {
		stop()
		return nil, nil, errors.New("the server of NATS does not start")
	}
	return s, stop, nil
}

// rate is how many times a second so many callers at once get publish done.
func rate(ctx context.Context, callers int, d time.Duration, publish func(ctx context.Context, caller int) error) (float64, error) {
	var done atomic.Int64
	began := time.Now()
	var g errgroup.Group
	for i := range callers {
		g.Go(func() error {
			for time.Since(began) < d {
				if err := publish(ctx, i); err != nil {
					return err
				}
				done.Add(1)
			}
			return nil
		})
	}
	err := g.Wait()
	return float64(done.Load()) / time.Since(began).Seconds(), err
}

// streams measures publishing beside bare JetStream on the same server, and the delivery to listeners.
func (p plan) streams(ctx context.Context, r *report.Report, stderr io.Writer) (err error) {
	s, stop, err := broker()
	if err != nil {
		return err
	}
	defer stop()
	conn, err := nats.Connect(s.ClientURL())
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Minute)) // a caller may wait for the fsyncs of all others
	if err != nil {
		return err
	}
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "bare", Subjects: []string{"bare.*"}}); err != nil {
		return err
	}
	c, err := start(ctx, natsstream.New(natsstream.Config{URL: s.ClientURL()}))
	defer func() { err = errors.Join(err, c.stop()) }()
	if err != nil {
		return err
	}
	data := make([]byte, 10) // as large as a beat
	publish := func(to stream.Family[int64, int64]) (float64, error) {
		return rate(ctx, publishers, p.round, func(ctx context.Context, i int) error {
			return to.At(c.silos[i%len(c.silos)], int64(-1-i)).Publish(ctx, time.Now().UnixNano())
		})
	}
	var bare, own, ratios, heard []float64
	for range p.rounds {
		b, err := rate(ctx, publishers, p.round, func(ctx context.Context, i int) error {
			_, err := js.Publish(ctx, fmt.Sprint("bare.", i), data)
			return err
		})
		if err != nil {
			return fmt.Errorf("publish to bare JetStream: %w", err)
		}
		o, err := publish(clocks.Unheard)
		if err != nil {
			return fmt.Errorf("publish: %w", err)
		}
		h, err := publish(clocks.Beats)
		if err := errors.Join(err, quiet(ctx)); err != nil {
			return fmt.Errorf("publish to listeners: %w", err)
		}
		bare, own, ratios, heard = append(bare, b), append(own, o), append(ratios, o/b), append(heard, h/b)
	}
	clocks.Heard.Take()
	began := time.Now()
	var g errgroup.Group
	g.SetLimit(publishers)
	for range p.beats {
		for i := range listeners {
			g.Go(func() error {
				return clocks.Beats.At(c.silos[i%len(c.silos)], int64(i)).Publish(ctx, time.Now().UnixNano())
			})
		}
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("publish to listeners: %w", err)
	}
	for clocks.Heard.Count() < p.beats*listeners {
		if time.Since(began) > time.Minute {
			return fmt.Errorf("%d events of %d were delivered within a minute", clocks.Heard.Count(), p.beats*listeners)
		}
		if err := backoff.Wait(ctx, time.Millisecond); err != nil {
			return err
		}
	}
	took := time.Since(began)
	delays := clocks.Heard.Take()
	for _, all := range [][]float64{bare, own, ratios} {
		slices.Sort(all)
	}
	slices.Sort(delays)
	fmt.Fprintf(stderr, "%d events delivered to %d grains in %v\n", len(delays), listeners, took.Round(time.Millisecond))
	r.Sections = append(r.Sections, &report.Section{
		Title: "streams, on a server that syncs each event", Columns: report.Row{"", "a second"},
		Rows: []report.Row{
			{fmt.Sprintf("bare JetStream, %d publishers", publishers), report.Number(bare[len(bare)/2])},
			{"grains/stream", report.Number(own[len(own)/2])},
			{fmt.Sprintf("delivered to %d grains", listeners), report.Number(float64(len(delays)) / took.Seconds())},
		},
	})
	r.AtLeast("publishing, times the rate of bare JetStream", ratios[len(ratios)/2], 0.7)
	r.Figure("the same while each event is also delivered to a grain", report.Median(heard))
	r.Figure(fmt.Sprintf("events a second delivered to %d grains", listeners), float64(len(delays))/took.Seconds())
	r.Figure("from publishing to the grain, median, ms", float64(delays[len(delays)/2].Microseconds())/1000)
	return nil
}

// quiet waits until no more events arrive.
func quiet(ctx context.Context) error {
	for before := -1; before != clocks.Heard.Count(); {
		before = clocks.Heard.Count()
		if err := backoff.Wait(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}
