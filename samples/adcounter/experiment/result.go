package experiment

import (
	"errors"
	"fmt"
)

// Result is what a run has delivered. Impressions are summed over the advertisements.
type Result struct {
	Setting Setting `json:"setting"`
	Ordered int     `json:"ordered"`
	// Shown is the number of impressions on the phones' pages, and Counted is the cluster's count at the end.
	Shown   int `json:"shown"`
	Counted int `json:"counted"`
	// Lost is the amount by which the counters fall short of what was shown, and Twice the amount by which they exceed it.
	Lost  int `json:"lost"`
	Twice int `json:"counted_twice"`
	// Over is the over-delivery, and WorstOver the largest over-delivery of a single advertisement.
	Over      int `json:"over"`
	WorstOver int `json:"worst_over"`
	// Under is the under-delivery: the impressions that an advertisement still lacked when the phones had shown enough pages to
	// fill its order.
	Under int `json:"under"`
	// These are Over, its bound, and Under, in per cent of Ordered.
	OverPercent  float64 `json:"over_percent"`
	BoundPercent float64 `json:"bound_percent"`
	UnderPercent float64 `json:"under_percent"`
	LostReplies  int     `json:"lost_replies"`
}

func resultOf(s Setting, campaigns []*campaign, lostReplies int) Result {
	r := Result{Setting: s, LostReplies: lostReplies}
	for _, c := range campaigns {
		r.Ordered += c.ordered
		r.Shown += c.shown
		r.Counted += c.counted
		r.Lost += max(c.shown-c.counted, 0)
		r.Twice += max(c.counted-c.shown, 0)
		r.Over += max(c.shown-c.ordered, 0)
		r.WorstOver = max(r.WorstOver, c.shown-c.ordered)
		r.Under += max(c.ordered-c.shownInTime, 0)
	}

	percent := func(n int) float64 { return 100 * float64(n) / float64(r.Ordered) }
	r.OverPercent, r.BoundPercent, r.UnderPercent = percent(r.Over), percent(len(campaigns)*s.Bound()), percent(r.Under)
	return r
}

// NeverShown returns how many impressions were ordered, and still not shown at the end.
func (r Result) NeverShown() int { return r.Ordered + r.Over - r.Shown }

// Check returns an error with a line for each guarantee that the run has violated.
func (r Result) Check() (err error) {
	requireNone := func(n int, what string) {
		if n > 0 {
			err = errors.Join(err, fmt.Errorf("%d impressions were %s, with %+v", n, what, r.Setting))
		}
	}

	requireNone(r.Lost, "lost")
	requireNone(r.Twice, "counted twice")
	requireNone(r.WorstOver-r.Setting.Bound(), "shown beyond the bound")
	requireNone(r.NeverShown(), "never shown")

	return err
}
