package edge

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// Benchmark is bench edge.
var Benchmark = report.Benchmark{
	Name: "bench edge", Results: "edge.json", Roles: child.Roles{roleSilo: serveSilo, roleDevices: serveDevices},
	About: "Measures edge nodes, natively and in Chromium, against three silo processes; ten minutes, 4 GB.",
	Parts: func(r *report.Run) []report.Part {
		b := &bench{Run: r, plan: report.Plan(r, fullPlan, shortPlan)}
		return []report.Part{
			b.part("page", b.page),
			b.part("device", b.device),
			b.part("back", b.back),
			b.part("away", b.away),
			b.part("crowd", b.crowd),
			b.part("lost", b.lost),
			b.part("friends", b.friends),
		}
	},
}

const roleSilo, roleDevices = "edge-silo", "edge-devices"

// partTime bounds one part, so that a fault ends it.
const partTime = 10 * time.Minute

// plan is how much is measured.
type plan struct {
	page    pagePlan
	device  devicePlan
	back    backPlan
	away    awayPlan
	crowd   crowdPlan
	lost    lostPlan
	friends friendsPlan
}

var (
	fullPlan = plan{
		pagePlan{quality: 11, loads: 5, rounds: 3, writes: 500, rest: time.Second, age: time.Minute},
		devicePlan{rounds: 5, writes: 1000, elements: 10_000, pending: 1000, reads: 100_000},
		backPlan{rounds: 7, changes: 1000, variables: 50, outage: 1500 * time.Millisecond},
		awayPlan{elements: 1_000_000, sets: 1000, changes: 100, still: 500 * time.Millisecond},
		crowdPlan{devices: 1000, keys: 50, rounds: 9, window: 6 * time.Second, rest: 2 * time.Second},
		lostPlan{devices: 100, waves: 4, increments: 25, rest: time.Second},
		friendsPlan{rounds: 9, writes: 500},
	}
	shortPlan = plan{
		pagePlan{quality: 1, loads: 1, rounds: 1, writes: 10},
		devicePlan{rounds: 1, writes: 10, elements: 100, pending: 10, reads: 100},
		backPlan{rounds: 2, changes: 30, variables: 5, outage: 10 * time.Millisecond},
		awayPlan{elements: 200, sets: 20, changes: 8, still: 20 * time.Millisecond},
		crowdPlan{devices: 5, keys: 3, rounds: 1, window: 100 * time.Millisecond},
		lostPlan{devices: 3, waves: 2, increments: 5},
		friendsPlan{rounds: 1, writes: 10},
	}
)

// bench is one run.
type bench struct {
	*report.Run
	plan  plan
	silos *silos // of the part that is measured
}

// part gives a measurement silos of its own.
func (b *bench) part(name string, measure func(context.Context) error) report.Part {
	return report.Part{Name: name, Measure: func(ctx context.Context) (err error) {
		ctx, cancel := context.WithTimeout(ctx, partTime)
		defer cancel()

		b.silos, err = startSilos(ctx, b.Dir)
		if err != nil {
			return err
		}
		defer func() { b.silos.Kill() }() // the part may replace them

		return measure(ctx)
	}}
}

// ask sends a request to a child, and waits for the answer.
func ask(ctx context.Context, p *child.Process, request any) (value int64, err error) {
	err = p.AskJSON(ctx, request, &value, partTime)
	return value, err
}
