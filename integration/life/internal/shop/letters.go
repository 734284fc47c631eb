package shop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// This file has the features of dead letters. A Worker gets work by a durable call, a reminder or an event, and fails in the
// way that its Job says. The row "user-code" of command life uses it too.

// How the methods of a Worker behave.
const (
	Works  = ""
	Slow   = "is slow"
	Fails  = "fails"
	Panics = "panics"
	Hangs  = "hangs"
)

// Tries is how often a method of a Worker is called before it is given up.
const Tries = 2

// Parcels are the events for workers.
var Parcels = stream.By[string](stream.Of[Sale]("parcels"))

// Job is what a Worker does with its next call, tick or event.
type Job struct {
	Round int64
	Fault string
}

// Worker has a method for each source of dead letters.
type Worker interface {
	grains.Keyed[string]
	Plan(ctx context.Context, j Job) error
	//grain:durable
	//grain:tries 2
	//grain:timeout 3s
	Call(ctx context.Context, round int64) error
	//grain:reminder
	//grain:tries 2
	//grain:timeout 3s
	Tick(ctx context.Context, t grains.Tick) error
}

type worker struct {
	grains.Implements[Worker]
	job grains.State[Job]
}

func (w *worker) Plan(ctx context.Context, j Job) error {
	w.job.Value = j
	return w.job.Save(ctx)
}

func (w *worker) Call(ctx context.Context, round int64) error { return w.work(ctx, round) }
func (w *worker) Tick(ctx context.Context, _ grains.Tick) error {
	return w.work(ctx, w.job.Value.Round)
}

//grain:subscribe Parcels
//grain:tries 2
//grain:timeout 3s
func (w *worker) OnParcel(ctx context.Context, s Sale, _ stream.Position) error {
	return w.work(ctx, s.Round)
}

func (w *worker) work(ctx context.Context, round int64) error {
	switch w.job.Value.Fault {
	case Slow:
		time.Sleep(time.Second)
	case Fails:
		return ErrShut
	case Panics:
		panic(ErrShut)
	case Hangs:
		<-ctx.Done()
		return ctx.Err()
	}

	return book(w, "worker", w.Key()).Note(ctx, round, "")
}

// Sources has the ways to give work to a Worker, by the source that its dead letter names.
var Sources = map[string]func(ctx context.Context, u probe.Use) error{
	"call": func(ctx context.Context, u probe.Use) error { return GetWorker(u, u.Key).Call(ctx, u.Round()) },
	"tick": func(ctx context.Context, u probe.Use) error {
		return SetWorkerTick(ctx, GetWorker(u, u.Key), grains.In(time.Millisecond))
	},
	"event": func(ctx context.Context, u probe.Use) error {
		return Parcels.At(u, u.Key).PublishOnce(ctx, fmt.Sprint(u.Round()), Sale{Round: u.Round()})
	},
}

// Letters returns the dead letters of a Worker.
func Letters(ctx context.Context, u probe.Use) ([]cluster.DeadLetter, error) {
	page, err := u.DeadLetters(ctx, cluster.DeadLetterQuery{Kind: "shop.Worker", Key: u.Key})
	return page.Letters, err
}

// Retry retries the letters of a Worker. It fails until there are none.
func Retry(ctx context.Context, u probe.Use) error {
	left, err := Letters(ctx, u)
	for _, l := range left {
		err = errors.Join(err, fmt.Errorf("letter %s is still there: %s", l.ID, l.Error))
		if !l.Retrying {
			err = errors.Join(err, u.RetryDeadLetters(ctx, l.ID))
		}
	}

	return err
}

// Worked returns the rounds at which a Worker has succeeded.
func Worked(ctx context.Context, u probe.Use) ([]int64, error) {
	rounds, err := noted("worker")(ctx, u)
	return slices.Compact(rounds), err // work may be repeated
}

// letters has a feature for each source. A round retries the letter of the round before, and leaves one.
func letters() (all []probe.Feature) {
	for source, give := range Sources {
		all = append(all, probe.Feature{
			Name: "dead letter of a " + source, Want: probe.Both(probe.Earlier, probe.Yes), Lags: true, Single: true,
			Write: func(ctx context.Context, u probe.Use) error {
				u.Key = source
				return u.Steps(
					func() error { return GetWorker(u, u.Key).Plan(ctx, Job{u.Before(), Works}) },
					func() error { return Retry(ctx, u) },
					func() error { return GetWorker(u, u.Key).Plan(ctx, Job{u.Round(), Fails}) },
					func() error { return give(ctx, u) })
			},
			Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
				u.Key = source
				rounds, err := Worked(ctx, u)
				if err != nil {
					return nil, err
				}

				left, err := Letters(ctx, u)
				there, err := probe.Flag(len(left) > 0 && left[0].Source == source, err)
				return append(rounds, there...), err
			},
		})
	}

	return all
}
