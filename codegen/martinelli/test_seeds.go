package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/replay"
)

// seedSearch runs one test for "martinelli test" with one random seed after another, each in its own process, until a seed fails.
type seedSearch struct {
	options *testCommand
	pkg     testPackage
	test    string
	out     io.Writer
}

// outcome is the result of one process.
type outcome struct {
	seed           int
	requestedSeeds int // the largest number of seeds that a call of Explore requested
	output         string
	err            error
	timedOut       bool
}

const progressInterval = 5 * time.Second

func (s seedSearch) run(ctx context.Context, requestedSeeds int) error {
	start := time.Now()
	passed, withoutFaults, failed := s.firstFailure(ctx, requestedSeeds)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	if failed == nil {
		fmt.Fprintf(s.out, "ok    %s: %d of %[2]d seeds passed in %v\n", s.test, passed, time.Since(start).Round(100*time.Millisecond))
		if withoutFaults > 0 {
			fmt.Fprintf(s.out, "warning: with %d of these seeds, %s\n", withoutFaults, replay.NoFaults)
		}
		return nil
	}

	fmt.Fprintf(s.out, "FAIL  %s: seed %d: %v\n%s\n", s.test, failed.seed, failed.err, failed.output)
	if failed.timedOut {
		fmt.Fprintf(s.out, "The seed did not end within %v. Look for an endless loop in the stacks above, or raise --timeout.\n", s.options.timeout)
	} else if strings.Contains(failed.output, replay.OutOfMemory) {
		fmt.Fprintln(s.out, "Exact replay collects no garbage. Shorten the program, or raise --memory.")
	}

	fmt.Fprintf(s.out, "running seed %d again...\n", failed.seed)
	if rerun := s.runSeed(ctx, failed.seed); ctx.Err() == nil {
		fmt.Fprintln(s.out, s.describeRerun(*failed, rerun))
	}

	fmt.Fprintln(s.out, "To replay it:", s.replayCommand(failed.seed))
	return fmt.Errorf("%s failed with seed %d", s.test, failed.seed)
}

// firstFailure runs seeds in parallel, and prints the progress. It stops the other processes as soon as one fails. The result
// withoutFaults counts the seeds that have passed without any injected fault.
func (s seedSearch) firstFailure(ctx context.Context, requestedSeeds int) (passed, withoutFaults int, failed *outcome) {
	var running sync.WaitGroup
	defer running.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	first, fixedCount := 0, s.options.seeds
	if s.options.seed >= 0 {
		first = s.options.seed
		fixedCount = 1
	}

	outcomes := make(chan outcome, s.options.parallel) // buffered for all running seeds
	progress := time.Tick(progressInterval)
	started, total := 0, cmp.Or(fixedCount, requestedSeeds, 1)
	for passed < total {
		for ; started < total && started-passed < s.options.parallel; started++ {
			seed := first + started
			running.Go(func() { outcomes <- s.runSeed(ctx, seed) })
		}

		select {
		case <-progress:
			fmt.Fprintf(s.out, "      %s: %d of %d seeds passed\n", s.test, passed, total)
		case o := <-outcomes:
			if o.err != nil {
				return passed, withoutFaults, &o
			}

			passed++
			if strings.Contains(o.output, replay.NoFaults) {
				withoutFaults++
			}

			total = cmp.Or(fixedCount, max(total, o.requestedSeeds)) // a later call of Explore may ask for more than the first
		}
	}

	return passed, withoutFaults, nil
}

func (s seedSearch) runSeed(ctx context.Context, seed int) outcome {
	ctx, cancel := context.WithTimeout(ctx, s.options.timeout)
	defer cancel()

	cmd := replay.Command(ctx, s.pkg.binary, "-test.run="+s.pattern(), "-test.paniconexit0")
	cmd.Dir = s.pkg.dir
	temp := filepath.Dir(s.pkg.binary) // a process that crashes does not remove its files
	cmd.Env = append(cmd.Env, fmt.Sprint(replay.SeedVariable, "=", seed), replay.MemoryLimit(s.options.memory), "TMPDIR="+temp, "TMP="+temp)
	output, err := cmd.CombinedOutput()
	tests, rest := cutSeedRequests(string(output))
	requestedSeeds, explored := tests[s.test]
	if err == nil && !explored {
		err = fmt.Errorf("%s did not call graintest.Explore when it ran alone", s.test)
	}

	return outcome{seed: seed, requestedSeeds: requestedSeeds, output: rest, err: err, timedOut: ctx.Err() != nil}
}

// exitLines matches the lines that show how a process exited. Other lines may contain real durations and temporary paths.
var exitLines = regexp.MustCompile(`(?m)^(` + replay.StepsPrefix + `|` + replay.OutOfMemory + `|panic: |fatal error: ).*`)

// describeRerun returns a message that reports whether the second run of a seed reproduced the failure of the first.
func (s seedSearch) describeRerun(first, second outcome) string {
	const advice = " Check whether the test depends on something outside the simulation, such as a socket or another process."
	same := first.timedOut == second.timedOut && slices.Equal(exitLines.FindAllString(first.output, -1), exitLines.FindAllString(second.output, -1))
	switch {
	case second.err == nil && !s.pkg.hasExactReplay:
		return "The failure did not repeat. Without exact replay, it may take many runs."
	case second.err == nil:
		return "The failure did not repeat." + advice
	case !same && s.pkg.hasExactReplay:
		return "The seed failed again, but in a different way." + advice
	case same && !first.timedOut && strings.Contains(first.output, replay.StepsPrefix):
		return "The failure repeated exactly."
	}

	return "The seed failed again."
}

// pattern returns a -test.run pattern that matches only this test, which may be a subtest.
func (s seedSearch) pattern() string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(s.test), "/", "$/^") + "$"
}

func (s seedSearch) replayCommand(seed int) string {
	command := fmt.Sprintf("go tool martinelli test --run '%s' --seed %d", strings.ReplaceAll(s.pattern(), "'", `\x27`), seed)
	if s.options.memory != replay.DefaultMemory {
		command += fmt.Sprint(" --memory ", s.options.memory)
	}
	if s.options.timeout != defaultSeedTimeout {
		command += fmt.Sprint(" --timeout ", s.options.timeout)
	}

	return command + " " + s.pkg.path
}
