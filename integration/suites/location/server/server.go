// Package server implements the interfaces of package location. Its own lock file does not have location transparency.
package server

//go:generate go tool grainc .

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/suites/location"
)

// Script holds the functions that a test runs inside of grains. Each may be nil.
type Script struct {
	Run        func(ctx context.Context, self grains.Caller) error
	OnActivate func(ctx context.Context) error
}

type probe struct {
	grains.Implements[location.Probe]
	script     *Script
	remembered grains.State[string]
}

func newProbe(script *Script) *probe { return &probe{script: script} }

func (p *probe) OnActivate(ctx context.Context) error {
	if p.script.OnActivate == nil {
		return nil
	}

	return p.script.OnActivate(ctx)
}

func (*probe) Add(_ context.Context, n int64) (int64, error) { return n + 1, nil }

func (*probe) Greet(_ context.Context, name string) (string, error) { return name, nil }

func (*probe) Book(_ context.Context, b location.Booking) (location.Booking, error) { return b, nil }

func (*probe) Zones(_ context.Context, at time.Time, s location.Schedule) ([]string, error) {
	var zones []string
	for _, t := range append(s.Times(), at) {
		zones = append(zones, t.Location().String())
	}
	return zones, nil
}

func (*probe) Schedule(context.Context) (location.Schedule, error) {
	s := location.NewSchedule(time.Now().In(location.Tokyo))
	s.Failure = location.ErrClosed
	s.Next.Failure = &fs.PathError{Op: "open", Path: "till", Err: fs.ErrClosed}
	return s, nil
}

func (*probe) Times(_ context.Context, at time.Time) iter.Seq2[time.Time, error] {
	return func(yield func(time.Time, error) bool) {
		if yield(time.Time{}, errors.New(at.Location().String())) {
			yield(time.Now().In(location.Tokyo), nil)
		}
	}
}

func (p *probe) Remember(_ context.Context, at time.Time, _ []byte) error {
	p.remembered.Value = at.Location().String()
	return nil
}

func (p *probe) Remembered(context.Context) (string, error) {
	zone := p.remembered.Value
	p.remembered.Value = ""
	return zone, nil
}

func (p *probe) Run(ctx context.Context) error { return p.script.Run(ctx, p) }

func (p *probe) Yield(ctx context.Context) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) { yield(0, p.script.Run(ctx, p)) }
}

func (p *probe) Upload(ctx context.Context, _ []byte, _ *location.Schedule) error {
	return p.script.Run(ctx, p)
}

func (*probe) Download(_ context.Context, size int) ([]byte, error) { return make([]byte, size), nil }

func (*probe) Chunks(_ context.Context, _ []byte, sizes []int) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for _, size := range sizes {
			if !yield(make([]byte, size), nil) {
				return
			}
		}
	}
}

//grain:worker 2
type worker struct {
	grains.Implements[location.Worker]
	script *Script
}

func newWorker(script *Script) *worker { return &worker{script: script} }

func (w *worker) Inspect(ctx context.Context, at time.Time) (string, error) {
	return at.Location().String(), w.script.Run(ctx, w)
}
