package web

import (
	"cmp"
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// CallCosts are the rounds of one kind of JSON call, for each server.
type CallCosts struct {
	Argument string
	Servers  []report.Costs
}

// CompareServers lets silo processes take turns at JSON calls. Each has told a URL below which /api is its Silo.API. In a
// turn, each connection makes so many calls. The CPU time of a cost is that of the server.
func CompareServers(ctx context.Context, rounds, calls int, servers ...*child.Process) ([]CallCosts, error) {
	var all []CallCosts
	for _, load := range loads {
		var failed error
		var rivals []func() report.Cost
		for _, server := range servers {
			call := func(n int) {
				failed = cmp.Or(failed, callAll(ctx, server.Ready+"/api/grains/web.Room", load.method, load.body, false, n))
			}

			call(calls / 4) // to warm up
			rivals = append(rivals, func() report.Cost { return serverCost(server, calls, call) })
		}

		costs, err := report.Alternate(ctx, rounds, rivals...)
		if err := errors.Join(err, failed); err != nil {
			return nil, err
		}

		all = append(all, CallCosts{load.name, costs})
	}

	return all, nil
}

// serverCost has each connection make so many calls, and returns the cost of one call, with the server's CPU time.
func serverCost(server *child.Process, calls int, call func(n int)) report.Cost {
	before, _ := server.CPU()
	cost := report.Timed(callers*calls, func() { call(calls) })
	after, _ := server.CPU()

	cost.CPU = float64(after-before) / float64(callers*calls)
	return cost
}
