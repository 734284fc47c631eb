// Package dashboard measures what the dashboard costs a silo: the first page of a table, the request log, and a search.
package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	helpdesk "github.com/martinelli-go/martinelli/integration/suites/dashboard"
)

// Benchmark is bench dashboard.
var Benchmark = report.Benchmark{
	Name: "bench dashboard", Results: "dashboard.json",
	About: "Measures the first page of a table with 10³ and 10⁵ states, HTTP calls with the request log on and off, " +
		"and a search of 10⁴ and 10⁵ customers; three minutes.",
	Parts: func(shared *report.Run) []report.Part {
		r := &run{shared}
		return []report.Part{{Name: "page", Measure: r.page}, {Name: "log", Measure: r.log}, {Name: "search", Measure: r.search}}
	},
}

// run is one run of the benchmark.
type run struct{ *report.Run }

// start starts a silo with its own directory, in this process.
func (r *run) start(ctx context.Context, name string, l silo.Live) (*silo.Silo, error) {
	s, err := silo.Start(ctx, silo.Config{
		Grains: helpdesk.Grains(), Rules: helpdesk.Rules(), DataDir: filepath.Join(r.Dir, name), Live: l, Logger: slog.New(slog.DiscardHandler),
	})
	if err == nil {
		r.Cleanup(func() { _ = s.Stop(context.Background()) })
	}

	return s, err
}

// serve passes a request to a handler without a connection, whose cost would hide that of the handler.
func serve(h http.Handler, method, url, body string) error {
	w := httptest.NewRecorder()
	q := httptest.NewRequest(method, url, strings.NewReader(body))
	q.RemoteAddr = "127.0.0.1:50000"
	h.ServeHTTP(w, q)

	if w.Code != http.StatusOK {
		return fmt.Errorf("%s: status %d: %s", url, w.Code, w.Body)
	}

	return nil
}

// inParallel calls do for each number below n, on some goroutines.
func inParallel(n, goroutines int, do func(i int) error) error {
	var all errgroup.Group
	for first := range goroutines {
		all.Go(func() (err error) {
			for i := first; i < n && err == nil; i += goroutines {
				err = do(i)
			}
			return err
		})
	}

	return all.Wait()
}

// compare returns the time of the second function over that of the first, in alternating rounds of n calls.
func (r *run) compare(ctx context.Context, n, goroutines int, both [2]func(i int) error) (float64, error) {
	var failed error
	rival := func(do func(int) error) func() report.Cost {
		failed = cmp.Or(failed, inParallel(n, goroutines, do)) // to warm up
		return func() report.Cost {
			return report.Timed(n, func() { failed = cmp.Or(failed, inParallel(n, goroutines, do)) })
		}
	}

	costs, err := report.Alternate(ctx, report.Plan(r.Run, 21, 3), rival(both[0]), rival(both[1]))
	if err := cmp.Or(err, failed); err != nil {
		return 0, err
	}

	return report.Ratio(costs[1], costs[0], report.Time), nil
}

func (r *run) page(ctx context.Context) error {
	var both [2]func(int) error
	for at, states := range []int{1000, report.Plan(r.Run, 100_000, 10_000)} {
		s, err := r.start(ctx, fmt.Sprint(states), silo.Live{Loopback: true, Values: true})
		if err != nil {
			return err
		}

		r.Say("storing %d states", states)
		if err := inParallel(states, 256, func(i int) error {
			_, err := helpdesk.GetCustomer(s, fmt.Sprint(i)).Credit(ctx, 1)
			return err
		}); err != nil {
			return err
		}

		page := s.Handler()
		both[at] = func(int) error {
			return serve(page, "GET", "http://localhost/live/api/rows?kind=Customer&state=balance", "")
		}
	}

	ratio, err := r.compare(ctx, 20, 1, both)
	if err == nil {
		r.AtMost("the first page of 10⁵ states ÷ that of 10³", ratio, 2)
	}

	return err
}

func (r *run) log(ctx context.Context) error {
	var both [2]func(int) error
	for at, keeps := range []bool{false, true} {
		s, err := r.start(ctx, fmt.Sprint(keeps), silo.Live{Loopback: true, Requests: keeps})
		if err != nil {
			return err
		}

		api := s.API(func(*http.Request) (string, error) { return "ada", nil }, silo.APIConfig{Serve: []string{"helpdesk.Customer"}})
		both[at] = func(int) error { return serve(api, "POST", "/grains/helpdesk.Customer/ada/Name", "{}") }
	}

	ratio, err := r.compare(ctx, 4000, 20, both)
	if err == nil {
		r.AtLeast("HTTP calls per second with the request log ÷ without", 1/ratio, 0.9)
	}

	return err
}
