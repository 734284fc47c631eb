// Package callers runs a test's function as each kind of caller.
package callers

import (
	"context"
	"sync"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Job is what a caller does.
type Job = func(ctx context.Context, c grains.Caller)

// Jobs has a Job for each key. The first caller that runs for a key takes it.
var Jobs sync.Map

func run(ctx context.Context, c grains.Caller, key string) error {
	if job, ok := Jobs.LoadAndDelete(key); ok {
		job.(Job)(ctx, c)
	}
	return nil
}

// What jobs use.
var (
	Counts = variable.By[string](variable.GCounter("counts"))
	Notes  = files.Of("notes", files.Limits{})
	News   = stream.By[string](stream.Of[int64]("news"))
)

// A change of these variables runs the job of its key.
var (
	Triggered = variable.By[string](variable.GCounter("triggered"))
	Processed = variable.By[string](variable.GCounter("processed"))
)

var trigger = dataflow.TriggerEach("trigger", Triggered, run)

// A turn is no grains.Caller, so the compiler refuses most of what a job does. The conversion shows that the silo does too.
var process = dataflow.ForEach("process", Processed, func(ctx context.Context, t *dataflow.Turn, key string) error {
	return run(ctx, wire.NewCaller(wire.Of(t)), key)
})

// Order is the data of a run of Steps.
type Order struct{ Job string }

// Steps runs a job in a step outside of a transaction.
var Steps = txn.Saga("steps", txn.Call(step, nil))

func step(ctx context.Context, c grains.Caller, o *Order) error { return run(ctx, c, o.Job) }

// Listener is an observer.
type Listener interface {
	grains.Observer
	Heard(ctx context.Context)
}

// Worker is a grain.
type Worker interface {
	grains.Keyed[string]
	// Run runs the job of the grain's key.
	Run(ctx context.Context) error
	//grain:durable
	Later(ctx context.Context) error
	//grain:reminder
	Wake(ctx context.Context, t grains.Tick) error
}

type worker struct{ grains.Implements[Worker] }

func (w *worker) Run(ctx context.Context) error { return run(ctx, w, w.Key()) }

func (*worker) Later(context.Context) error { return nil }

func (*worker) Wake(context.Context, grains.Tick) error { return nil }
