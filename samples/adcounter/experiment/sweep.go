package experiment

import (
	"context"
	"slices"
)

// Series is a set of runs that differ in one parameter of their setting.
type Series struct {
	// Name is the name of that parameter, and Label describes it.
	Name   string  `json:"name"`
	Label  string  `json:"label"`
	Points []Point `json:"points"`
}

// Point is one value of a series, with a run in each mode.
type Point struct {
	Value   int    `json:"value"`
	Plain   Result `json:"plain"`
	Bounded Result `json:"bounded"`
}

// Sweep is a series for the period, one for the number of phones, and one for the time offline.
type Sweep []Series

// Around plans a sweep. Each series goes from a quarter of the value in base to four times that value.
func Around(base Setting) Sweep {
	series := func(name, label string, minValue int, parameter func(*Setting) *int) Series {
		all := Series{Name: name, Label: label}
		n := *parameter(&base)
		for _, value := range slices.Compact([]int{max(n/4, minValue), max(n/2, minValue), n, 2 * n, 4 * n}) {
			s := base
			*parameter(&s) = value
			p := Point{value, Result{Setting: s}, Result{Setting: s}}
			p.Plain.Setting.Bounded = false
			p.Bounded.Setting.Bounded = true
			all.Points = append(all.Points, p)
		}

		return all
	}

	return Sweep{
		series("period", "synchronisation period, ticks", 1, func(s *Setting) *int { return &s.Period }),
		series("phones", "number of phones", 1, func(s *Setting) *int { return &s.Phones }),
		series("offline", "time offline, ticks", 0, func(s *Setting) *int { return &s.Offline }),
	}
}

// Results returns the results of all runs. Before Measure, they contain only their settings.
func (s Sweep) Results() (all []*Result) {
	for _, series := range s {
		for i := range series.Points {
			all = append(all, &series.Points[i].Plain, &series.Points[i].Bounded)
		}
	}

	return all
}

// Measure performs the runs on a new cluster of three silos in memory. It calls progress after each run.
func (s Sweep) Measure(ctx context.Context, progress func(done int)) error {
	allowance := 0
	for _, r := range s.Results() {
		allowance = max(allowance, r.Setting.Allowance)
	}

	return withCluster(ctx, allowance, func(cluster Cluster) (err error) {
		for i, r := range s.Results() {
			*r, err = Run(ctx, cluster, r.Setting)
			if err != nil {
				return err
			}
			progress(i + 1)
		}

		return nil
	})
}
