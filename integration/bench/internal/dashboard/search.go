package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	helpdesk "github.com/martinelli-go/martinelli/integration/suites/dashboard"
)

// This file compares a search of all customers with one over ten times as many.

// searchedKinds are a family of variables, and a kind of grain.
var searchedKinds = []string{"contacts", "Subscription"}

// heapSamples is how often a search's memory is measured.
const heapSamples = 10

// searchCost is that of one search: its CPU time in ns, and the bytes that it holds at its peak.
type searchCost struct{ cpu, bytes float64 }

func (r *run) search(ctx context.Context) error {
	s, err := r.start(ctx, "search", silo.Live{Loopback: true, Values: true})
	if err != nil {
		return err
	}

	few := report.Plan(r.Run, 10_000, 3000)
	costs := map[string][]searchCost{}
	stored := 0
	for _, customers := range []int{few, 10 * few} {
		r.Say("storing %d customers", customers)
		if err := inParallel(customers-stored, 256, func(i int) error { return storeCustomer(ctx, s, stored+i) }); err != nil {
			return err
		}
		stored = customers

		for _, kind := range searchedKinds {
			cost, err := measureSearch(ctx, s, kind)
			if err != nil {
				return err
			}

			costs[kind] = append(costs[kind], cost)
			r.Figure(fmt.Sprintf("a search of %d in %s: CPU ms", customers, kind), cost.cpu/1e6)
			r.Figure(fmt.Sprintf("a search of %d in %s: kB held", customers, kind), cost.bytes/1e3)
		}
	}

	for _, kind := range searchedKinds {
		small, large := costs[kind][0], costs[kind][1]
		r.AtMost("CPU time of a search over ten times the data, in "+kind, large.cpu/small.cpu, 13)
		r.AtMost("memory of a search over ten times the data, in "+kind, large.bytes/small.bytes, 2)
	}

	return nil
}

func storeCustomer(ctx context.Context, s *silo.Silo, i int) error {
	email := fmt.Sprintf("customer%d@example.com", i)
	id := fmt.Sprintf("user:%.13x", sha256.Sum256([]byte(email)))
	contact := helpdesk.Contact{Email: email, Name: "Zoë Müller", Plan: helpdesk.Free}

	return cmp.Or(helpdesk.Contacts.At(s, id).Set(ctx, contact), helpdesk.GetSubscription(s, id).Open(ctx, contact, helpdesk.Normal))
}

// measureSearch returns the median CPU time of some searches, and the memory of another.
func measureSearch(ctx context.Context, s *silo.Silo, kind string) (cost searchCost, failed error) {
	lines := 0
	costs, err := report.Alternate(ctx, 5, func() report.Cost {
		lines = 0
		return report.Timed(1, func() { failed = cmp.Or(failed, searchOnce(s, kind, func() { lines++ })) })
	})
	if err := cmp.Or(err, failed); err != nil {
		return cost, err
	}
	cost.cpu = costs[0].Median(report.CPU)

	// The search stands still while it sends a line, so the live heap then has what it holds.
	var peak uint64
	before := liveHeap()
	line := 0
	err = searchOnce(s, kind, func() {
		if line%max(lines/heapSamples, 1) == 0 {
			peak = max(peak, liveHeap())
		}
		line++
	})
	cost.bytes = float64(peak) - float64(min(before, liveHeap()))

	return cost, err
}

func liveHeap() uint64 {
	runtime.GC()
	runtime.GC() // The second one empties pools.

	var m runtime.MemStats
	runtime.ReadMemStats(&m)

	return m.HeapAlloc
}

// viewer counts the matches of a search, and keeps only its last line.
type viewer struct {
	http.ResponseWriter
	onLine  func()
	matches int
	last    string
}

func (v *viewer) Write(line []byte) (int, error) {
	v.matches += bytes.Count(line, []byte(`"match":`))
	v.last = string(line)
	v.onLine()

	return len(line), nil
}

// searchOnce searches a whole kind for one customer.
func searchOnce(s *silo.Silo, kind string, onLine func()) error {
	q := httptest.NewRequest("GET", "http://localhost/live/api/search?text=customer777@example.com&kind="+kind, nil)
	q.RemoteAddr = "127.0.0.1:50000"
	w := &viewer{ResponseWriter: httptest.NewRecorder(), onLine: onLine}
	s.Handler().ServeHTTP(w, q)

	if w.matches != 1 || !strings.Contains(w.last, `"end":"done"`) {
		return fmt.Errorf("the search of %s has found %d customers instead of one, and has ended with %s", kind, w.matches, w.last)
	}

	return nil
}
