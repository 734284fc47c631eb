package web

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

const oneNumber = "one number"

var loads = []struct{ name, method, body string }{
	{oneNumber, "Knock", `{"millis":0}`},
	{"a struct", "Echo", `{"parcel":{"name":"rioja","big":1200,"ratio":0.75,"sent":"2026-01-02T03:04:05Z","data":"AAECAw==",` +
		`"cards":[{"owner":"alice","title":"pack","open":true},{"owner":"bob","title":"ship","open":false}],"counts":{"bottles":6}}}`},
}

// calls compares Silo.API with handwritten handlers, and calls with an idempotency key with those without. All are in one
// silo, so no hop between silos hides their cost.
func (r *run) calls(ctx context.Context) error {
	server, err := child.SpawnRole(ctx, siloRole, "", "", "")
	if err != nil {
		return err
	}
	defer server.Kill()

	rounds, each := 9, 500
	if r.Short {
		rounds = 3
		each = 150
	}

	section := &report.Section{
		Title: "JSON calls", Columns: report.Row{"argument", "handler", "calls/s", "processor of the silo for each"},
		Notes: []string{fmt.Sprintf("%d connections of another process, each to its own grain. Medians of %d rounds, in turns. "+
			"Only Silo.API asks rules and counts quotas.", callers, rounds)},
	}

	var failed error
	rival := func(path, method, body string, keyed bool) func() report.Cost {
		call := func(n int) { failed = cmp.Or(failed, callAll(ctx, server.Ready+path, method, body, keyed, n)) }
		call(20) // to warm up
		return func() report.Cost { return serverCost(server, each, call) }
	}

	compare := func(load string, names []string, rivals ...func() report.Cost) ([]report.Costs, error) {
		costs, err := report.Alternate(ctx, rounds, rivals...)
		for i, c := range costs {
			section.Rows = append(section.Rows, report.Row{load, names[i], report.Number(1e9 / c.Median(report.Time)), report.Nanos(c.Median(report.CPU))})
		}
		return costs, cmp.Or(err, failed)
	}

	for _, load := range loads {
		costs, err := compare(load.name, []string{"handwritten", "Silo.API"},
			rival("/own/grains/web.Room", load.method, load.body, false), rival("/api/grains/web.Room", load.method, load.body, false))
		if err != nil {
			return err
		}

		name := "JSON call ÷ handwritten handler, " + load.name
		ratio := report.Ratio(costs[0], costs[1], report.Time)
		if load.name == oneNumber {
			r.Figure(name+" (goal: 0.7)", ratio)
		} else {
			r.AtLeast(name, ratio, 0.7)
		}
	}

	deposit := func(keyed bool) func() report.Cost {
		return rival("/api/grains/web.Account", "Deposit", `{"amount":1}`, keyed)
	}
	costs, err := compare("a transaction", []string{"Silo.API", "with an idempotency key"}, deposit(false), deposit(true))
	if err != nil {
		return err
	}

	r.Figure("CPU of a call with an idempotency key ÷ without (goal: 1.3)", report.Ratio(costs[1], costs[0], report.CPU))
	r.Sections = append(r.Sections, section)
	return nil
}

// callAll has each caller call its own grain of a kind. If keyed is set, each call has a new idempotency key.
func callAll(ctx context.Context, kindURL, method, body string, keyed bool, each int) error {
	var all errgroup.Group
	for i := range callers {
		url := fmt.Sprintf("%s/%d/%s", kindURL, i, method)
		all.Go(func() (err error) {
			for n, key := 0, ""; n < each && err == nil; n++ {
				if keyed {
					key = strconv.FormatUint(rand.Uint64(), 36)
				}
				_, err = post(ctx, url, key, body)
			}

			return err
		})
	}

	return all.Wait()
}
