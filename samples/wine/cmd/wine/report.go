package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/samples/wine/internal/walk"
)

// Thresholds that a run on the real data must meet. maxOutage applies to all runs.
const (
	minLift       = 1.7  // the hit rate divided by that of recommending the most popular wines
	minIdentified = 0.9  // the share of known labels that must be identified
	minUnknown    = 0.8  // the share of other pictures that must be reported as unknown
	slowOutage    = 5.0  // seconds; a longer outage gives a warning, because a busy machine can cause it
	maxOutage     = 15.0 // seconds
	manyPurchases = 1000 // with at least this many purchases, each kind of failure must occur
)

// report holds the results of a run. With --json it is printed as JSON.
type report struct {
	OK      bool          `json:"ok"`
	Data    string        `json:"data"`
	Seed    uint64        `json:"seed"`
	Dir     string        `json:"dir,omitempty"` // the directory with the silos' data and logs, if it was kept
	Seconds float64       `json:"seconds"`
	Steps   []stepTime    `json:"steps"`
	Checks  []checkResult `json:"checks"`
	// Warnings do not fail the run.
	Warnings []string `json:"warnings,omitempty"`

	HitRate    float64        `json:"hit_at_10"`
	Popularity float64        `json:"popularity_at_10"`
	HeldOut    int            `json:"held_out"`
	Photos     photoResult    `json:"photos"`
	Purchases  purchaseCounts `json:"purchases"`
	Guests     guestCounts    `json:"guests"`
	// InDoubt counts how purchases in doubt were resolved.
	InDoubt resolutions `json:"in_doubt"`
	Killed  int         `json:"killed_silo"` // counted from 1
	// Outage is the longest time without a purchase after the kill, in seconds.
	Outage        float64 `json:"outage_seconds"`
	ReplicasEqual bool    `json:"replicas_equal"`

	hasThresholds bool // whether hit rates and photographs must meet their thresholds
}

// checkResult is the outcome of one check.
type checkResult struct {
	What  string `json:"what"`
	OK    bool   `json:"ok"`
	Wrong string `json:"wrong,omitempty"`
}

// check records the result of the check named what. The check has passed if err is nil.
func (r *report) check(what string, err error) {
	c := checkResult{What: what, OK: err == nil}
	if err != nil {
		c.Wrong = err.Error()
	}
	r.Checks = append(r.Checks, c)
}

// require records the result of the check named what, with the formatted message if it has failed.
func (r *report) require(what string, holds bool, format string, args ...any) {
	var err error
	if !holds {
		err = fmt.Errorf(format, args...)
	}
	r.check(what, err)
}

func (r *report) recordHitRates(hits, popular walk.Rate) {
	r.HitRate, r.Popularity, r.HeldOut = hits.Value(), popular.Value(), hits.Held
	if r.hasThresholds {
		r.require(fmt.Sprintf("hit rate at least %.1f times popularity's", minLift), r.HitRate >= minLift*r.Popularity,
			"%.4f against %.4f", r.HitRate, r.Popularity)
	}
}

func (r *report) recordPhotos(p photoResult) {
	r.Photos = p
	if r.hasThresholds {
		r.require(fmt.Sprintf("at least %.0f %% of known labels are named", 100*minIdentified), float64(p.Named) >= minIdentified*float64(p.Known),
			"%d of %d", p.Named, p.Known)
		r.require(fmt.Sprintf("at least %.0f %% of the rest are answered unknown", 100*minUnknown), float64(p.Unknown) >= minUnknown*float64(p.Others),
			"%d of %d", p.Unknown, p.Others)
	}
}

func (r *report) recordPurchases(m *purchaseDriver, killedAt time.Time, victim int) {
	r.Purchases, r.InDoubt, r.Killed, r.Outage = m.counts, m.resolved, victim+1, m.outage(killedAt).Seconds()
	answered := m.counts.Done + m.counts.refused()
	r.require("every purchase is answered", answered == m.total, "%d of %d", answered, m.total)
	r.require(fmt.Sprintf("purchases go on within %.0f s after the kill", maxOutage),
		r.Outage > 0 && r.Outage <= maxOutage, "%.2f s", r.Outage)

	if r.Outage > slowOutage && r.Outage <= maxOutage {
		r.Warnings = append(r.Warnings, fmt.Sprintf("purchases resumed after %.2f s, which is more than %.0f s. Is this machine busy?", r.Outage, slowOutage))
	}
	if m.total >= manyPurchases {
		r.require("some purchases fail for lack of money, some for lack of bottles", m.counts.NoMoney > 0 && m.counts.NoBottle > 0,
			"%d and %d", m.counts.NoMoney, m.counts.NoBottle)
	}
}

func (r *report) ok() bool {
	for _, c := range r.Checks {
		if !c.OK {
			return false
		}
	}

	return len(r.Checks) > 0
}

// line returns the outcome as one line.
func (r *report) line() string {
	figures := fmt.Sprintf("hit@10=%.4f popularity@10=%.4f photos=%d/%d unknown=%d/%d purchases=%d aborted=%d indoubt-resolved=%d "+
		"shipped=%d refunded=%d outage=%.2fs replicas-equal=%t",
		r.HitRate, r.Popularity, r.Photos.Named, r.Photos.Known, r.Photos.Unknown, r.Photos.Others,
		r.Purchases.Done, r.Purchases.refused(), r.InDoubt.ByOutcome+r.InDoubt.ByRetry, r.Guests.Shipped, r.Guests.Refunded, r.Outage, r.ReplicasEqual)

	if r.ok() {
		return "ok " + figures
	}

	var failed []string
	for _, c := range r.Checks {
		if !c.OK {
			first, _, _ := strings.Cut(c.Wrong, "\n")
			failed = append(failed, c.What+": "+first)
		}
	}

	return "FAILED " + strings.Join(failed, "; ") + " | " + figures
}

func (r *report) print(out io.Writer, asJSON bool) error {
	r.OK = r.ok()
	if asJSON {
		e := json.NewEncoder(out)
		e.SetIndent("", "  ")
		return e.Encode(r)
	}

	checks := table.NewWriter()
	checks.SetStyle(table.StyleLight)
	checks.AppendHeader(table.Row{"check", ""})

	for _, c := range r.Checks {
		if c.OK {
			checks.AppendRow(table.Row{c.What, "ok"})
		} else {
			checks.AppendRow(table.Row{c.What, "FAILED"})
		}
	}

	figures := table.NewWriter()
	figures.SetStyle(table.StyleLight)
	figures.AppendHeader(table.Row{"figure", "", ""})

	figures.AppendRows([]table.Row{
		{"hit rate at 10", fmt.Sprintf("%.4f", r.HitRate), fmt.Sprintf("of %d held-out favourites; popularity %.4f", r.HeldOut, r.Popularity)},
		{"labels named", fmt.Sprintf("%d/%d", r.Photos.Named, r.Photos.Known), "of those in the silos' catalogue, disturbed"},
		{"answered unknown", fmt.Sprintf("%d/%d", r.Photos.Unknown, r.Photos.Others), "of the rest, noise, a gradient and text"},
		{"purchases", r.Purchases.Done, fmt.Sprintf("refused: %d no money, %d no bottle", r.Purchases.NoMoney, r.Purchases.NoBottle)},
		{
			"in doubt, then resolved",
			r.InDoubt.ByOutcome + r.InDoubt.ByRetry,
			fmt.Sprintf("%d by asking, %d by trying again", r.InDoubt.ByOutcome, r.InDoubt.ByRetry),
		},
		{
			"orders by card",
			r.Guests.Shipped,
			fmt.Sprintf("undone: %d refunded, %d never charged; %d were under way at the kill", r.Guests.Refunded, r.Guests.Unpaid, r.Guests.AtKill),
		},
		{"faults of payments", r.Guests.Faults, "requests that the service refused, or did not answer in time"},
		{"outage", fmt.Sprintf("%.2f s", r.Outage), fmt.Sprintf("longest time without a purchase after silo %d was killed", r.Killed)},
		{"total time", fmt.Sprintf("%.1f s", r.Seconds), ""},
	})

	if _, err := fmt.Fprintf(out, "\n%s\n%s\n", checks.Render(), figures.Render()); err != nil {
		return err
	}

	for _, c := range r.Checks {
		if !c.OK {
			fmt.Fprintf(out, "FAILED: %s:\n  %s\n", c.What, strings.ReplaceAll(c.Wrong, "\n", "\n  "))
		}
	}

	for _, warning := range r.Warnings {
		fmt.Fprintf(out, "warning: %s\n", warning)
	}

	if r.Dir != "" {
		fmt.Fprintf(out, "the silos' directories and logs are in %s\n", r.Dir)
	}

	_, err := fmt.Fprintln(out, r.line())
	return err
}
