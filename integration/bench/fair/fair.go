package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// Three silos with data directories refuse only a principal that is banned, and have the default quotas. Twenty users first find the capacity of the
// cluster: the rate of their requests when each has eight on their way. From then on they ask for a third of that, at random times.
//
// Rounds beside a process that burns one core alternate with rounds beside a process, also of one core, in which one more
// principal sends one kind of request as fast as it can. The figure of a kind is the p99 of its round, divided by the median p99 of
// the rounds beside the burner.
//
// A silo's cap is twice its resident memory when the users have connected, plus budgetMiB. It gets that as its soft limit,
// and the bar is its resident peak. A round is too short to reach the limits on what is stored; tests cover those.
const (
	silos = 3
	// budgetMiB is the share and the spare of Quota.Memory, and Config.CallBytes.
	budgetMiB = 64 + 512 + 128
)

// fair measures the users beside each kind of flood.
func (r *run) fair(ctx context.Context) (err error) {
	warm, each := 500*time.Millisecond, 3000*time.Millisecond
	if r.short {
		warm, each = 200*time.Millisecond, 600*time.Millisecond
	}
	servers, urls, err := r.startSilos(ctx)
	defer func() {
		for _, s := range servers {
			if s != nil {
				err = errors.Join(err, s.Stop())
			}
		}
	}()
	if err != nil {
		return err
	}
	users, err := connect(ctx, urls)
	defer users.close()
	if err != nil {
		return err
	}
	caps, err := limitMemory(ctx, servers)
	if err != nil {
		return err
	}
	fmt.Fprintln(r.stderr, "fair: finding the capacity")
	var capacity float64
	for range 2 { // the first warms up
		if capacity, err = users.capacity(ctx, each); err != nil {
			return err
		}
	}
	var unanswered []error
	round := func(args ...string) (p99 float64, said string, err error) {
		p, err := child.Spawn(ctx, args...)
		if err != nil {
			return 0, "", err
		}
		p99, errs := users.ask(ctx, capacity/3, warm, each)
		unanswered = append(unanswered, errs...)
		said, err = ask(ctx, p, "")
		return p99, said, errors.Join(err, p.Stop())
	}

	section := &report.Section{
		Title:   fmt.Sprintf("%d users with %s requests a second, a third of the capacity", len(users.all), report.Number(capacity/3)),
		Columns: report.Row{"beside", "it sent", "of these were served", "p99 of the users"},
	}
	r.Sections = append(r.Sections, section)
	var calm, flooded []float64
	for _, kind := range kinds {
		fmt.Fprintln(r.stderr, "fair:", kind.name)
		p99, _, err := round("burn")
		if err != nil {
			return err
		}
		calm = append(calm, p99)
		p99, said, err := round(append([]string{"flood", kind.name}, urls...)...)
		if err != nil {
			return err
		}
		var sent, served int
		if _, err := fmt.Sscan(said, &sent, &served); err != nil || sent == 0 {
			return fmt.Errorf("the flood of %s has sent nothing: %q", kind.name, said)
		}
		flooded, section.Rows = append(flooded, p99), append(section.Rows, report.Row{kind.name, sent, served, report.Nanos(p99)})
	}
	base := report.Median(calm)
	section.Rows = append(section.Rows, report.Row{"a process that burns one core", "", "", report.Nanos(base)})
	section.Notes = append(section.Notes, fmt.Sprintf("The rounds beside the burner had a p99 from %s to %s.", report.Nanos(slices.Min(calm)), report.Nanos(slices.Max(calm))))
	for i, kind := range kinds {
		r.Figure("p99 beside "+kind.name+" / beside a burner", flooded[i]/base)
	}
	r.AtMost("requests and logins of the users that failed", float64(len(unanswered)), 0)
	if len(unanswered) > 0 {
		section.Notes = append(section.Notes, "The first that failed: "+unanswered[0].Error())
	}
	r.judgeSilos(section, servers, caps)
	return nil
}

func (r *run) startSilos(ctx context.Context) (servers child.Silos, urls []string, err error) {
	servers, _, err = child.SpawnSilos(silos, func(i int, addr, join string) (*child.Process, error) {
		return child.SpawnProgram(ctx, r.server, "silo", addr, join, filepath.Join(r.dir, "silo"+strconv.Itoa(i)))
	})
	for _, s := range servers {
		urls = append(urls, s.Ready)
	}
	return servers, urls, err
}

// limitMemory gives each silo its cap, and returns the caps in MiB.
func limitMemory(ctx context.Context, servers []*child.Process) (caps []float64, err error) {
	for _, s := range servers {
		quiet, _ := s.Memory()
		if quiet == 0 {
			return nil, errors.New("this system does not tell the memory of a process: " + runtime.GOOS)
		}
		limit := 2*quiet + budgetMiB
		if _, err := ask(ctx, s, strconv.Itoa(int(limit)<<20)); err != nil {
			return nil, err
		}
		caps = append(caps, limit)
	}
	return caps, nil
}

func (r *run) judgeSilos(section *report.Section, servers []*child.Process, caps []float64) {
	worst, ended := 0.0, 0
	for i, s := range servers {
		select {
		case <-s.Exited():
			ended++
		default:
			_, peak := s.Memory()
			worst = max(worst, peak/caps[i])
			section.Notes = append(section.Notes, fmt.Sprintf("Silo %d took up to %.0f MiB, with a cap of %.0f MiB.", i, peak, caps[i]))
		}
	}
	r.AtMost("peak memory of a silo / its cap", worst, 1)
	r.AtMost("silos that ended", float64(ended), 0)
}
