package world

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
)

// reportWithin is how long the status may take to show a fault.
const reportWithin = 30 * time.Second

// checkPermanentFault causes a fault that outlasts the check. Either work goes on at every place, or the status is not healthy.
func (w *world) checkPermanentFault() {
	const timeout, probes = 8 * time.Second, 8
	w.note("=== a fault that does not heal")
	lasting, heal := context.WithCancel(context.Background())
	defer w.work.Wait()
	defer heal()
	w.work.Go(func() {
		w.cause(lasting, pick("cut", "cut", "one-way", "one-way", "partition", "pause"), w.main, reportWithin+3*timeout)
	})
	time.Sleep(reportWithin)

	var failures list[error]
	var probing sync.WaitGroup
	for _, at := range slices.Repeat(w.main.places(), probes) {
		probing.Go(func() {
			time.Sleep(upTo(time.Second))
			err := w.within("a probe", timeout, func(ctx context.Context) error { return w.probe(ctx, at.Caller) })
			if err != nil && !errors.Is(err, grains.ErrOverloaded) {
				failures.add(fmt.Errorf("at %s: %w", at.name, err))
			}
		})
	}
	probing.Wait()
	if len(failures.all()) == 0 {
		w.count("work goes on under a permanent fault")
		return
	}
	problem := w.within("the status", timeout, w.main.healthy)
	if problem == nil {
		w.fail("status", "the status is healthy, but %d probes have failed, such as this one: %v", len(failures.all()), failures.all()[0])
	}
	w.note("the status says: %v", problem)
	w.count("the status shows a permanent fault")
}
