package dashboard

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/live"
)

// This file serves the recent activity of all silos, and the graph of views.

// missingSilo is a silo whose activity is missing from an answer.
type missingSilo struct {
	Silo   string `json:"silo"`
	Reason string `json:"reason"`
}

// gather asks all silos at once, and returns their reports by address. It outlasts the request, because other requests may share
// the answer.
func (q *request) gather(r records.Request) (map[string]*activity.Report, []missingSilo) {
	ctx, cancel := context.WithTimeout(q.Life, live.Patience) // Patience is the time that each silo has to answer.
	defer cancel()

	reports := map[string]*activity.Report{}
	missingSilos := []missingSilo{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range q.admin.Self.Views.Current().Living() {
		wg.Go(func() {
			reply, err := q.admin.AskSilo(ctx, m.ID, r)
			mu.Lock()
			defer mu.Unlock()

			switch {
			case err != nil:
				missingSilos = append(missingSilos, missingSilo{m.Addr, "it does not answer"})
			case reply.Activity == nil || r.Requests != nil && !reply.Activity.Keeps: // Keeps: the silo records its recent requests
				missingSilos = append(missingSilos, missingSilo{m.Addr, cmp.Or(reply.Detail, "it lacks the setting in Config.Live, or has an earlier release")})
			default:
				reports[m.Addr] = reply.Activity
			}
		})
	}

	wg.Wait()
	slices.SortFunc(missingSilos, func(a, b missingSilo) int { return cmp.Compare(a.Silo, b.Silo) })
	return reports, missingSilos
}

// history serves GET /history.
func (q *request) history() (any, error) {
	answer, err, _ := q.flights.Do("history", q.sumHistory)
	return answer, err
}

func (q *request) sumHistory() (any, error) {
	reports, missingSilos := q.gather(records.Request{History: true})
	var all []activity.Period
	for _, r := range reports {
		all = append(all, r.History...)
	}

	return struct {
		Points []activity.Point `json:"points"`
		Gaps   []missingSilo    `json:"gaps"`
	}{activity.Sum(all, time.Now()), missingSilos}, nil
}

// requests serves GET /requests?search=WORDS&failed.
func (q *request) requests() (any, error) {
	reports, missingSilos := q.gather(records.Request{Requests: &activity.Query{Search: q.query.Get("search"), Failed: q.query.Has("failed")}})
	var all []activity.Request
	for silo, report := range reports {
		for _, r := range report.Requests {
			r.Silo = silo
			all = append(all, r)
		}
	}

	return struct {
		Requests []activity.Request `json:"requests"`
		Gaps     []missingSilo      `json:"gaps"`
	}{activity.Merge(all), missingSilos}, nil
}

// node is an input or an operator of the dataflow graph that this silo's build declares.
type node struct {
	Name   string   `json:"name"`
	Inputs []string `json:"inputs"`
}

// graph serves GET /graph. It leaves out the variables that no view reads.
func (q *request) graph() (any, error) {
	inputs := map[string][]string{}
	for name, k := range q.Kinds {
		if k.Node() == nil || k.Node().Bound.Spec() == nil {
			continue
		}

		for _, in := range k.Node().Bound.Spec().Inputs {
			if in == nil {
				continue
			}

			inputs[name] = append(inputs[name], in.Name)
			if inputs[in.Name] == nil {
				inputs[in.Name] = []string{}
			}
		}
	}

	all := []node{}
	for _, name := range slices.Sorted(maps.Keys(inputs)) {
		all = append(all, node{name, inputs[name]})
	}

	return all, nil
}
