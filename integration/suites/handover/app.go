// Package handover is an application that tests what happens while slots move: long work must not hold up the other grains of its
// slot, nor keep its silo from handing its data over.
package handover

import (
	"context"
	"iter"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Orders go to the Worker of their key.
var Orders = stream.By[string](stream.Of[string]("orders"))

// Job is the body of all long work. A test supplies it.
type Job func(ctx context.Context, key string) error

// Worker runs the Job in each way that may take long.
//
//grain:kind sealing.Worker
type Worker interface {
	grains.Keyed[string]
	// Ping returns at once.
	Ping(ctx context.Context) error
	// Run is a plain call of the Job.
	Run(ctx context.Context) error
	//grain:durable
	Work(ctx context.Context) error
	//grain:durable
	//grain:reentrant
	Share(ctx context.Context) error
	//grain:reminder
	Ring(ctx context.Context, t grains.Tick) error
	// Assign stores a durable call of another worker, either Share or Work.
	Assign(ctx context.Context, key string, share bool) error
	// Repeat starts a timer for the Job.
	Repeat(ctx context.Context, period time.Duration) error
	// Results runs the Job before each element but the first.
	Results(ctx context.Context) iter.Seq2[int, error]
}

type worker struct {
	grains.Implements[Worker]
	job Job
}

func newWorker(job Job) *worker { return &worker{job: job} }

func (w *worker) Ping(context.Context) error { return nil }

func (w *worker) Run(ctx context.Context) error { return w.job(ctx, w.Key()) }

func (w *worker) Work(ctx context.Context) error { return w.Run(ctx) }

func (w *worker) Share(ctx context.Context) error { return w.Run(ctx) }

func (w *worker) Ring(ctx context.Context, _ grains.Tick) error { return w.Run(ctx) }

//grain:subscribe Orders
func (w *worker) OnOrder(ctx context.Context, _ string, _ stream.Position) error { return w.Run(ctx) }

func (w *worker) Assign(ctx context.Context, key string, share bool) error {
	if share {
		return GetWorker(w, key).Share(ctx)
	}

	return GetWorker(w, key).Work(ctx)
}

func (w *worker) Repeat(_ context.Context, period time.Duration) error {
	_, err := grains.Every(w, period, w.Run)
	return err
}

func (w *worker) Results(ctx context.Context) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		var err error
		for n := 0; yield(n, err) && err == nil; n++ {
			err = w.Run(ctx)
		}
	}
}

// Loader runs the Job when it is activated.
//
//grain:kind sealing.Loader
type Loader interface {
	grains.Keyed[string]
	//grain:durable
	Load(ctx context.Context) error
}

type loader struct {
	grains.Implements[Loader]
	job Job
}

func newLoader(job Job) *loader { return &loader{job: job} }

func (l *loader) OnActivate(ctx context.Context) error { return l.job(ctx, l.Key()) }

func (l *loader) Load(context.Context) error { return nil }

// Counter keeps a number in the ledger.
//
//grain:kind sealing.Counter
type Counter interface {
	grains.Keyed[string]
	// Add returns the new number.
	Add(ctx context.Context, n int64) (int64, error)
}

type counter struct {
	grains.Implements[Counter]
	total txn.State[int64]
}

func (c *counter) Add(ctx context.Context, n int64) (int64, error) {
	return txn.AtomicValue(ctx, c, func(ctx context.Context) (sum int64, err error) {
		err = c.total.Update(ctx, func(total *int64) error {
			*total += n
			sum = *total
			return nil
		})

		return sum, err
	})
}
