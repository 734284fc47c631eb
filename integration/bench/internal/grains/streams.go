package grains

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/integration/bench/internal/grains/clocks"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has the part publishing, in which 256 publishers use a stream and bare JetStream in turns. Other parts also use
// its embedded NATS server, and rate.

const publishers = 256

// broker starts a server of NATS with its data in dir. One that syncs acknowledges only what its disk has.
func broker(dir string, syncs bool) (s *server.Server, stop func(), err error) {
	s, err = server.NewServer(&server.Options{
		Host:       "127.0.0.1",
		Port:       server.RANDOM_PORT,
		NoLog:      true,
		NoSigs:     true,
		JetStream:  true,
		StoreDir:   dir,
		SyncAlways: syncs,
	})
	if err != nil {
		return nil, nil, err
	}

	s.Start()
	stop = func() {
		s.Shutdown()
		s.WaitForShutdown()
	}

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
			for first := true; first || time.Since(began) < d; first = false {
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

// bareStream starts a broker that has the stream "bare".
func (r run) bareStream(ctx context.Context) (url string, _ jetstream.JetStream, stop func(), _ error) {
	s, end, err := broker(r.Dir, true)
	if err != nil {
		return "", nil, nil, err
	}

	conn, err := nats.Connect(s.ClientURL())
	if err != nil {
		end()
		return "", nil, nil, err
	}

	stop = func() {
		conn.Close()
		end()
	}

	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Minute)) // a caller may wait for the fsyncs of all others
	if err == nil {
		_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "bare", Subjects: []string{"bare.*"}})
	}

	if err != nil {
		stop()
		return "", nil, nil, err
	}

	return s.ClientURL(), js, stop, nil
}

// publishing measures a stream without subscribers, beside bare JetStream on the same server.
func (r run) publishing(ctx context.Context) (err error) {
	url, js, stop, err := r.bareStream(ctx)
	if err != nil {
		return err
	}
	defer stop()

	c, err := start(ctx, natsstream.New(natsstream.Config{URL: url}))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	data := make([]byte, 10) // as large as a beat
	var bare, own []float64
	for range r.rounds {
		b, err := rate(ctx, publishers, r.round, func(ctx context.Context, i int) error {
			_, err := js.Publish(ctx, fmt.Sprint("bare.", i), data)
			return err
		})
		if err != nil {
			return fmt.Errorf("publish to bare JetStream: %w", err)
		}

		o, err := rate(ctx, publishers, r.round, func(ctx context.Context, i int) error {
			return clocks.Unheard.At(c.Silos[i%len(c.Silos)], int64(-1-i)).Publish(ctx, time.Now().UnixNano())
		})
		if err != nil {
			return fmt.Errorf("publish: %w", err)
		}

		bare = append(bare, b)
		own = append(own, o)
	}

	r.Say("publishing: measured")
	r.AtLeast("publishing, times the rate of bare JetStream", stats.Ratio(own, bare), 0.7)

	r.Sections = append(r.Sections, &report.Section{
		Title: "publishing, to a server that syncs each event", Columns: report.Row{"", "a second"},
		Rows: []report.Row{
			{fmt.Sprintf("bare JetStream, %d publishers", publishers), report.Number(stats.Median(bare))},
			{"grains/stream", report.Number(stats.Median(own))},
		},
	})

	return nil
}
