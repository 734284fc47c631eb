package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// localBatch is how many calls are timed together: reading the clock costs more than the fastest call.
const localBatch = 1024

var localCallers = []int{1, 64}

// local times calls within one process, which add a number and get the sum, with one caller and with many. It compares calls
// of grains with a method that holds a mutex, and with protoactor-go's RequestFuture and cluster.Request. The bar on time is
// relative to RequestFuture.
func (b *bench) local(ctx context.Context) (err error) {
	most := localCallers[len(localCallers)-1]
	mutex := newMutexRival(most)
	future := newProtoLocalRival(most)
	rivals := []*rival{mutex, future}
	defer func() { err = errors.Join(err, stopAll(rivals)) }()

	request, err := newProtoClusterLocalRival()
	if err != nil {
		return err
	}

	rivals = append(rivals, request)
	fromSilo, fromGrain, err := newGrainLocalRivals(ctx, most)
	if err != nil {
		return err
	}

	rivals = append(rivals, fromSilo, fromGrain)
	s := &report.Section{
		Title:   "local: one process, add a number and get the sum",
		Columns: report.Row{"", "callers", "time a call", "spread", "calls/s", "allocs a call"},
		Notes: []string{
			"Nothing is durable. Each caller has a target of its own; a target answers one call at a time.",
			"Allocations are the whole process's. With several callers, time a call is elapsed time by calls.",
		},
	}

	b.Sections = append(b.Sections, s)
	for _, callers := range localCallers {
		all, err := b.rounds(ctx, "local", rivals, b.plan.localRounds, callers, localBatch, b.plan.local)
		if err != nil {
			return err
		}

		for i, rival := range rivals {
			s.Rows = append(s.Rows, report.Row{
				rival.name, callers, report.Nanos(all[i].median(callTime)), report.Percent(all[i].spread(callTime)),
				report.Number(all[i].median(sample.perSecond)), report.Number(all[i].median(allocs)),
			})
		}

		for i, ours := range rivals[3:] {
			title := func(rest string) string { return fmt.Sprintf("local %s, callers %d: %s", ours.name, callers, rest) }
			ofRequest := ratio(all[i+3], all[1], callTime)
			if callers == 1 {
				b.AtMost(title("time / RequestFuture's"), ofRequest, 0.25)
			} else {
				b.Figure(title("time / RequestFuture's (goal: 0.25)"), ofRequest)
			}

			b.AtMost(title("allocations a call"), all[i+3].median(allocs), 3)
			b.Figure(title("time / cluster.Request's"), ratio(all[i+3], all[2], callTime))
			b.Figure(title("time / mutex-guarded call's"), ratio(all[i+3], all[0], callTime))
		}
	}

	return nil
}

func callTime(s sample) float64 { return float64(s.took) / float64(s.calls) }
func allocs(s sample) float64   { return s.allocs }
