package fair

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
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
func (r run) fair(ctx context.Context) error {
	warm, each := 500*time.Millisecond, 3000*time.Millisecond
	if r.Short {
		warm = 200 * time.Millisecond
		each = 600 * time.Millisecond
	}

	server := filepath.Join(r.Dir, "server")
	if err := child.Build(ctx, r.Root, "./integration/bench/internal/fair/server", server); err != nil {
		return err
	}

	servers, err := rig.Spawn(ctx, silos, r.Dir, rig.Program([]string{server, child.Serve}, "silo"))
	if err != nil {
		return err
	}
	defer servers.Kill()

	var urls []string
	for _, s := range servers.Silos {
		urls = append(urls, s.Ready)
	}

	users, err := connect(ctx, urls)
	defer users.close()

	if err != nil {
		return err
	}

	caps, err := limitMemory(ctx, servers.Silos)
	if err != nil {
		return err
	}

	r.Say("fair: finding the capacity")
	var capacity float64
	for range 2 { // the first warms up
		capacity, err = users.capacity(ctx, each)
		if err != nil {
			return err
		}
	}

	var unanswered []error
	round := func(role string, args ...string) (p99 float64, did counts, err error) {
		p, err := child.SpawnRole(ctx, role, args...)
		if err != nil {
			return 0, did, err
		}

		p99, errs := users.ask(ctx, capacity/3, warm, each)
		unanswered = append(unanswered, errs...)
		err = p.AskJSON(ctx, "counts", &did, child.StopWithin)

		return p99, did, errors.Join(err, p.Stop())
	}

	section := &report.Section{
		Title:   fmt.Sprintf("%d users with %s requests a second, a third of the capacity", len(users.all), report.Number(capacity/3)),
		Columns: report.Row{"beside", "it sent", "of these were served", "p99 of the users"},
	}

	r.Sections = append(r.Sections, section)
	var calm, flooded []float64
	for _, kind := range kinds {
		r.Say("fair: %s", kind.name)
		p99, _, err := round(roleBurn)
		if err != nil {
			return err
		}

		calm = append(calm, p99)
		p99, did, err := round(roleFlood, append([]string{kind.name}, urls...)...)
		if err != nil {
			return err
		}
		if did.Sent == 0 {
			return fmt.Errorf("the flood of %s has sent nothing", kind.name)
		}

		flooded = append(flooded, p99)
		section.Rows = append(section.Rows, report.Row{kind.name, did.Sent, did.Served, report.Nanos(p99)})
	}

	base := stats.Median(calm)
	section.Rows = append(section.Rows, report.Row{"a process that burns one core", "", "", report.Nanos(base)})
	section.Notes = append(section.Notes,
		fmt.Sprintf("The rounds beside the burner had a p99 from %s to %s.", report.Nanos(slices.Min(calm)), report.Nanos(slices.Max(calm))))

	for i, kind := range kinds {
		r.Figure("p99 beside "+kind.name+" / beside a burner", flooded[i]/base)
	}

	r.AtMost("requests and logins of the users that failed", float64(len(unanswered)), 0)
	if len(unanswered) > 0 {
		section.Notes = append(section.Notes, "The first that failed: "+unanswered[0].Error())
	}

	r.judgeSilos(section, servers.Silos, caps)
	return nil
}

// limitMemory gives each silo its cap, and returns the caps in MiB.
func limitMemory(ctx context.Context, servers []*child.Process) (caps []float64, err error) {
	for _, s := range servers {
		quiet, _ := s.Memory()
		if quiet == 0 {
			return nil, errors.New("this system does not tell the memory of a process: " + runtime.GOOS)
		}

		limit := 2*quiet + budgetMiB
		if err := s.AskJSON(ctx, int64(limit)<<20, new(int64), child.StopWithin); err != nil {
			return nil, err
		}

		caps = append(caps, limit)
	}

	return caps, nil
}

func (r run) judgeSilos(section *report.Section, servers []*child.Process, caps []float64) {
	worst := 0.0
	ended := 0
	for i, s := range servers {
		select {
		case <-s.Exited():
			ended++
			r.Failures = append(r.Failures, fmt.Errorf("silo %d has ended: %v", i, s.Stop()))
		default:
			_, peak := s.Memory()
			worst = max(worst, peak/caps[i])
			section.Notes = append(section.Notes, fmt.Sprintf("Silo %d took up to %.0f MiB, with a cap of %.0f MiB.", i, peak, caps[i]))
		}
	}

	r.AtMost("peak memory of a silo / its cap", worst, 1)
	r.AtMost("silos that ended", float64(ended), 0)
}
