package web

import (
	"cmp"
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

var loads = []struct{ name, method, body string }{
	{"one number", "Knock", `{"millis":0}`},
	{"a struct", "Echo", `{"parcel":{"name":"rioja","big":1200,"ratio":0.75,"sent":"2026-01-02T03:04:05Z","data":"AAECAw==",` +
		`"cards":[{"owner":"alice","title":"pack","open":true},{"owner":"bob","title":"ship","open":false}],"counts":{"bottles":6}}}`},
}

// calls compares Silo.API with handwritten handlers. Both are in one silo, so no hop between silos hides their cost.
func (r *run) calls(ctx context.Context) error {
	server, err := child.SpawnRole(ctx, siloRole, "", "", "")
	if err != nil {
		return err
	}
	defer server.Kill()
	rounds, each := 9, 500
	if r.Short {
		rounds, each = 3, 150
	}
	section := &report.Section{
		Title: "JSON calls", Columns: report.Row{"argument", "handler", "calls/s", "processor of the silo for each"},
		Notes: []string{fmt.Sprintf("%d connections of another process, each to its own grain. Medians of %d rounds, in turns. Only Silo.API asks rules and counts quotas.", callers, rounds)},
	}
	for _, load := range loads {
		var failed error
		rival := func(prefix string) func() report.Cost {
			failed = cmp.Or(failed, callAll(ctx, server.Ready+prefix, load.method, load.body, 20)) // to warm up
			return func() report.Cost {
				before, _ := server.CPU()
				cost := report.Timed(callers*each, func() { failed = cmp.Or(failed, callAll(ctx, server.Ready+prefix, load.method, load.body, each)) })
				after, _ := server.CPU()
				cost.CPU = float64(after-before) / float64(callers*each)
				return cost
			}
		}
		costs, err := report.Alternate(ctx, rounds, rival("/own"), rival("/api"))
		if err := cmp.Or(err, failed); err != nil {
			return err
		}
		for i, name := range []string{"handwritten", "Silo.API"} {
			section.Rows = append(section.Rows, report.Row{load.name, name, report.Number(1e9 / costs[i].Median(report.Time)), report.Nanos(costs[i].Median(report.CPU))})
		}
		r.AtLeast("JSON call ÷ handwritten handler, "+load.name, report.Ratio(costs[0], costs[1], report.Time), 0.7)
	}
	r.Sections = append(r.Sections, section)
	return nil
}

func callAll(ctx context.Context, base, method, body string, each int) error {
	var all errgroup.Group
	for i := range callers {
		url := fmt.Sprintf("%s/grains/web.Room/%d/%s", base, i, method)
		all.Go(func() (err error) {
			for n := 0; n < each && err == nil; n++ {
				_, err = post(ctx, url, "", body)
			}
			return err
		})
	}
	return all.Wait()
}
