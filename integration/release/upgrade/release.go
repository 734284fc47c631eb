package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file has the rolling upgrade from an earlier release of Martinelli. Silos and clients are child processes of one test
// program, the "theatre" of integration/compat, which package releases builds for the release and for this checkout.

// ReleasePlan is how silos of a release are replaced by this build.
type ReleasePlan struct {
	// Release is the release's theatre command (see package compat), and This this build's, with the arguments
	// before its own.
	Release, This []string
	// OldCode is this build's command with the code that the release has generated.
	OldCode []string
	// OlderFormat says that the release lacks a format of this build.
	OlderFormat bool
	// Steps are the silos that are replaced, one after the other, and by what.
	Steps []Step
	// Between is how many calls each client makes between two steps.
	Between int64
}

// Step replaces a silo, by this build or, going back, by the release.
type Step struct {
	Silo int
	Back bool
	// OldCode says that this build runs with the release's generated code.
	OldCode bool
}

// RunRelease bootstraps a cluster of the release, replaces its silos while a client of either build calls, and then looks at what
// was written. The error lists every call that failed. It writes progress lines to out.
//
// No call may fail, with one exception. A silo of a release waits a fixed time for its clients when it stops, so a
// starved client can lose the calls that are on their way to that silo. The clients are replaced after each stop, which
// tells those calls from all others.
func RunRelease(ctx context.Context, p ReleasePlan, out io.Writer) (err error) {
	running, err := rig.Spawn(ctx, silos, "", rig.Program(p.Release, "silo"))
	if err != nil {
		return err
	}
	defer running.Discard()

	join := running.Join
	spawn := func(program []string, args ...string) (*child.Process, error) {
		return child.SpawnCommand(ctx, program, args...)
	}

	var clients []*child.Process
	defer func() {
		for _, c := range append(clients, running.Silos...) {
			err = errors.Join(err, c.Stop())
		}
	}()

	if _, err := finish(spawn(p.Release, "found", join)); err != nil {
		return err
	}

	loads := 0
	connect := func() error {
		loads++
		for name, program := range map[string][]string{"old": p.Release, "new": p.This} {
			c, err := spawn(program, "load", join, fmt.Sprint(name, loads))
			if err != nil {
				return err
			}
			clients = append(clients, c)
		}

		return nil
	}

	// disconnect ends the clients. Cut is the address of a silo of the release that has just stopped, or "".
	disconnect := func(cut string) (err error) {
		for _, c := range clients {
			if failed := c.Stop(); failed != nil && (cut == "" || !onlyCutOff(c.Log(), cut)) {
				err = errors.Join(err, failed)
			} else if failed != nil {
				fmt.Fprintf(out, "the release has cut calls off as it stopped: %v\n", failed)
			}
		}

		clients = nil
		return err
	}

	if err := connect(); err != nil {
		return err
	}

	replaced := make([]bool, silos)
	if err := callMore(ctx, clients, p.Between); err != nil {
		return err
	}

	for _, step := range p.Steps {
		program := p.This
		name := "this build"
		if step.Back {
			program = p.Release
			name = "the release"
		} else if step.OldCode {
			program = p.OldCode
			name = "this build with old generated code"
		}

		if err := running.Silos[step.Silo].Stop(); err != nil {
			return fmt.Errorf("silo %d, to be replaced by %s: %w", step.Silo+1, name, err)
		}

		cut := running.Addr(step.Silo)
		if replaced[step.Silo] {
			cut = ""
		}

		replaced[step.Silo] = !step.Back
		if err := disconnect(cut); err != nil {
			return fmt.Errorf("silo %d has stopped, to be replaced by %s: %w", step.Silo+1, name, err)
		}
		if err := connect(); err != nil {
			return err
		}

		began := time.Now()
		if err := running.RestartAs(ctx, step.Silo, rig.Program(program, "silo")); err != nil {
			return fmt.Errorf("silo %d, of %s: %w", step.Silo+1, name, err)
		}

		fmt.Fprintf(out, "silo %d is of %s, and serves after %v\n", step.Silo+1, name, time.Since(began).Round(time.Millisecond))
		if err := callMore(ctx, clients, p.Between); err != nil {
			return fmt.Errorf("with silo %d of %s: %w", step.Silo+1, name, err)
		}
	}

	if err := disconnect(""); err != nil {
		return err
	}

	if p.OlderFormat {
		if err := tooLate(ctx, running, p); err != nil {
			return err
		}
	}

	for _, program := range [][]string{p.Release, p.This} {
		if _, err := finish(spawn(program, "audit", join)); err != nil {
			return err
		}
	}

	return nil
}

// failedCall matches a line by which a load reports a failure: its caller, what that did, and the error.
var failedCall = regexp.MustCompile(`(?m)^(?:theatre: )?(\S+), round \d+, after [^:]+: ([^:]+): (.*)$`)

// crash matches the start of a report of a panic or a data race.
var crash = regexp.MustCompile(`(?m)^(?:panic: |fatal error: |WARNING: DATA RACE)`)

// raceOfTheLoad matches a data race that has both sides in the load itself. That program stays as it was released,
// and counts its failures without its lock.
var raceOfTheLoad = regexp.MustCompile(`WARNING: DATA RACE\n.+\n.+theatre\.\(\*Load\)\.call\(\)\n(?:.+\n)*\nPrevious .+\n.+theatre\.\(\*Load\)\.call\(\)\n`)

// onlyCutOff says that all failures in a load's log are calls that the end of the silo at addr has cut off. A caller that
// has lost a payment into its own purse miscounts from then on, which is no further failure.
func onlyCutOff(log, addr string) bool {
	if crash.MatchString(raceOfTheLoad.ReplaceAllString(log, "")) {
		return false
	}

	failures := failedCall.FindAllStringSubmatch(log, -1)
	miscounts := map[string]bool{}
	for _, f := range failures {
		caller := f[1]
		what := f[2]
		err := f[3]
		switch {
		case strings.Contains(err, addr) && (strings.Contains(err, "the peer is gone") || strings.Contains(err, "the connection was lost")):
			miscounts[caller] = miscounts[caller] || what == "filling"
		case miscounts[caller] && (strings.HasSuffix(err, "were put in") || strings.HasPrefix(err, "the newest payment is")):
		default:
			return false
		}
	}

	return len(failures) > 0
}

// tooLate checks that going back is refused once all silos are of this build. It starts the first silo with the release,
// which would skip log entries that it does not know, and so must refuse the data directory. Then it starts that silo with
// this build again.
func tooLate(ctx context.Context, running *rig.Processes, p ReleasePlan) error {
	if err := running.Silos[0].Stop(); err != nil {
		return err
	}

	err := running.RestartAs(ctx, 0, rig.Program(p.Release, "silo"))
	if err == nil {
		return errors.New("the release opens a directory that has entries which it does not know")
	}
	if said := err.Error(); !strings.Contains(said, "store.json") && !strings.Contains(said, "was used by a newer build") {
		return fmt.Errorf("the release refuses a directory with newer entries, but not for its format: %w", err)
	}

	return running.RestartAs(ctx, 0, rig.Program(p.This, "silo"))
}

// finish waits for the end of a process that ends by itself.
func finish(p *child.Process, err error) (string, error) {
	if err != nil {
		return "", err
	}
	return p.Ready, p.Stop()
}

// callMore waits until each client has made so many more calls.
func callMore(ctx context.Context, clients []*child.Process, more int64) error {
	ctx, cancel := context.WithTimeout(ctx, moreWithin)
	defer cancel()

	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()

	for _, c := range clients {
		for first := int64(-1); ; {
			line, err := c.Ask(ctx, "calls?", child.StartWithin)
			if err != nil {
				return err
			}

			calls, err := strconv.ParseInt(line, 10, 64)
			if err != nil {
				return err
			}

			if first < 0 {
				first = calls
			}

			if calls >= first+more {
				break
			}

			select {
			case <-look.C:
			case <-ctx.Done():
				return fmt.Errorf("a client made %d of %d calls: %w", calls-first, more, ctx.Err())
			}
		}
	}

	return nil
}
