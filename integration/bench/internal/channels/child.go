package channels

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has both sides of a phase. Each child process runs serve: on an order it calls all other processes, sends them
// transfers unless the phase is quiet, and answers with its times. The parent runs run, which gives all children each phase
// at once.

// role is that of each process.
const role = "channels"

const (
	echo       = actor.OnCalls | 1
	takeShared = actor.OnCalls | 2
	takeBulk   = actor.OnBulk | 2

	callBytes     = 100
	transferBytes = 64 << 20
	callPause     = time.Millisecond
)

// order is what a process is told to do, and done what it answers, both as a line of JSON.
type order struct {
	Phase string
	For   time.Duration
	Peers []string
}

type done struct {
	Times []float64 // of calls, nanoseconds
	Bytes int64     // sent in transfers, each of which has arrived
	Took  time.Duration
}

// serve is one of the processes: it says where it is, and does what it is told until its input ends.
func serve(ctx context.Context, p *child.Parent) error {
	n, err := actor.Start(actor.Config{
		Addr:           "127.0.0.1:0",
		Limit:          transferBytes,
		PeerQueueBytes: 4 * transferBytes,
		Silo:           true,
		Logger:         slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}

	n.Handle(echo, func(_ context.Context, _ actor.Peer, b []byte) ([]byte, error) { return b, nil })
	for _, s := range []actor.Service{takeShared, takeBulk} {
		n.Handle(s, func(context.Context, actor.Peer, []byte) ([]byte, error) { return nil, nil })
	}

	p.Tell(n.Addr())
	payload := make([]byte, transferBytes)
	return child.Answer(ctx, p, func(_ context.Context, o order) (done, error) { return o.do(n, payload) })
}

func (o order) do(n *actor.Node, payload []byte) (d done, err error) {
	began := time.Now()
	over := began.Add(o.For)
	service := takeBulk
	if o.Phase == shared {
		service = takeShared
	}

	var mu sync.Mutex
	var transfers, calls sync.WaitGroup

	fail := func(e error) {
		mu.Lock()
		defer mu.Unlock()
		err = errors.Join(err, e)
	}

	var moved atomic.Bool // all transfers have ended
	for _, peer := range o.Peers {
		if o.Phase != quiet {
			transfers.Go(func() {
				for time.Now().Before(over) {
					if _, err := n.Request(context.Background(), peer, service, payload); err != nil {
						fail(err)
						return
					}

					mu.Lock()
					d.Bytes += int64(len(payload))
					mu.Unlock()
				}
			})
		}

		calls.Go(func() {
			var times []float64
			small := make([]byte, callBytes)
			for time.Now().Before(over) || !moved.Load() {
				began := time.Now()
				if _, err := n.Request(context.Background(), peer, echo, small); err != nil {
					fail(err)
					return
				}

				times = append(times, float64(time.Since(began)))
				time.Sleep(callPause)
			}

			mu.Lock()
			defer mu.Unlock()

			d.Times = append(d.Times, times...)
		})
	}

	transfers.Wait()
	d.Took = time.Since(began)
	moved.Store(true)
	calls.Wait()

	return d, err
}

// run makes the rounds.
func run(ctx context.Context, r *report.Run, p plan, rounds map[string]*figures) error {
	var all []*child.Process
	for range p.processes {
		one, err := child.SpawnRole(ctx, role)
		if err != nil {
			return err
		}
		defer one.Kill()

		all = append(all, one)
	}

	for round := range p.rounds + 1 { // the first warms up
		for _, phase := range phases {
			r.Say("round %d of %d: %s", round, p.rounds, phase)
			times, rate, err := together(ctx, all, phase, p.phase)
			if err != nil {
				return fmt.Errorf("%s: %w", phase, err)
			}

			if f := rounds[phase]; round > 0 {
				f.p50, f.p99 = append(f.p50, stats.Quantile(times, 0.5)), append(f.p99, stats.Quantile(times, 0.99))
				f.rate = append(f.rate, rate)
			}
		}
	}

	return nil
}

// together has all processes do a phase at the same time. It returns the times of all calls, and MiB a second in all.
func together(ctx context.Context, all []*child.Process, phase string, d time.Duration) (times []float64, rate float64, err error) {
	answers := make([]done, len(all))
	err = child.Together(len(all), func(i int) error {
		var peers []string
		for _, other := range all {
			if other != all[i] {
				peers = append(peers, other.Ready)
			}
		}

		return all[i].AskJSON(ctx, order{phase, d, peers}, &answers[i], d+time.Minute)
	})

	for _, a := range answers {
		times = append(times, a.Times...)
		if a.Bytes > 0 {
			rate += float64(a.Bytes) / a.Took.Seconds() / (1 << 20)
		}
	}

	if err == nil && len(times) == 0 {
		err = errors.New("no call was answered")
	}

	return times, rate, err
}
