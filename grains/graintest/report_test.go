package graintest

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
)

// childVariable enables TestChild, whose subtests fail or crash on purpose.
const childVariable = "GRAINTEST_CHILD"

func TestChild(t *testing.T) {
	if os.Getenv(childVariable) == "" {
		t.Skip("other tests run it in a process of its own")
	}

	holds := func(context.Context, *Cluster) error { return nil }
	violated := func(context.Context, *Cluster) error { return errors.New("violated") }

	for name, test := range map[string]struct {
		faults    Fault
		program   func(c *Cluster)
		invariant func(context.Context, *Cluster) error
	}{
		"panic": {0, func(*Cluster) { panic("on purpose") }, holds},
		"goroutine": {0, func(*Cluster) {
			go panic("on purpose")
			time.Sleep(time.Second)
		}, holds},
		"leak":            {0, func(*Cluster) { go func() { select {} }() }, holds},
		"hang":            {0, func(*Cluster) { select {} }, holds},
		"warning":         {0, func(c *Cluster) { c.logger.Warn("the cause") }, violated},
		"alice's (1+1)/a": {0, func(*Cluster) {}, violated},
		"unharmed":        {AllFaults, func(*Cluster) { time.Sleep(2 * time.Second) }, holds},
		"harmed":          {LostReplies, func(*Cluster) { time.Sleep(2 * time.Second) }, holds},
	} {
		t.Run(name, func(t *testing.T) {
			program := func(_ context.Context, c *Cluster, _ *rand.Rand) { test.program(c) }
			Explore(t, Config{Grains: purse.Grains()}, 1, test.faults, program, test.invariant)
		})
	}

	for name, fail := range map[string]func(*testing.T){"error": (*testing.T).Fail, "fatal": (*testing.T).FailNow} {
		t.Run(name, func(t *testing.T) {
			program := func(_ context.Context, c *Cluster, _ *rand.Rand) {
				c.logger.Warn("the cause")
				fail(t)
			}
			Explore(t, Config{Grains: purse.Grains()}, 1, 0, program, holds)
		})
	}
}

// runChild returns the output of the subtests of TestChild that match pattern.
func runChild(t *testing.T, pattern string, flags ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], append(flags, "-test.run="+pattern)...)
	cmd.Env = append(cmd.Environ(), childVariable+"=1")

	output, err := cmd.CombinedOutput()

	return string(output), err
}

func TestReportOfAPanicHasTheSeedAndTheCommand(t *testing.T) {
	t.Parallel()

	output, err := runChild(t, "TestChild/panic")
	require.Error(t, err)
	require.Contains(t, output, "panic: on purpose")
	require.Contains(t, output, "GRAINTEST_SEED=0 go test")
}

func TestReportOfACrashHasTheSeed(t *testing.T) {
	t.Parallel()

	for name, timeout := range map[string]string{"goroutine": "1m", "leak": "1m", "hang": "2s"} {
		t.Run(name, func(t *testing.T) {
			output, err := runChild(t, "TestChild/"+name, "-test.timeout="+timeout)
			require.Error(t, err)
			require.True(t, regexp.MustCompile(`GRAINTEST_SEED"?: "?0`).MatchString(output), "no seed in:\n%.1000s", output)
		})
	}
}

func TestReportOfAViolatedInvariantHasTheLog(t *testing.T) {
	t.Parallel()

	output, err := runChild(t, "TestChild/warning")
	require.Error(t, err)
	require.Regexp(t, `(?s)the cause.*with seed 0: violated`, output)
}

func TestReportOfAFailedAssertionHasTheSeedAndTheLog(t *testing.T) {
	t.Parallel()

	for _, name := range []string{"error", "fatal"} {
		t.Run(name, func(t *testing.T) {
			output, err := runChild(t, "TestChild/"+name)
			require.Error(t, err)
			require.Contains(t, output, "with seed 0: the test has failed")
			require.Contains(t, output, "the cause")
		})
	}
}

func TestReportHasACommandThatSelectsTheSubtest(t *testing.T) {
	t.Parallel()

	output, err := runChild(t, "TestChild/alice")
	require.Error(t, err)

	command := regexp.MustCompile(`(?m)go test -run '([^']*)'$`).FindStringSubmatch(output)
	require.NotNil(t, command, output)

	output, err = runChild(t, command[1])
	require.Error(t, err)
	require.Contains(t, output, "with seed 0: violated")
}

func TestReportSaysThatNoFaultWasInjected(t *testing.T) {
	t.Parallel()

	output, err := runChild(t, "TestChild/^unharmed", "-test.v")
	require.NoError(t, err)
	require.Contains(t, output, "no fault was injected")

	output, err = runChild(t, "TestChild/^harmed", "-test.v")
	require.NoError(t, err)
	require.NotContains(t, output, "no fault was injected")
}

func TestMartinelliTestLearnsThatNoFaultWasInjected(t *testing.T) {
	t.Parallel()

	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=TestChild/^unharmed")
	cmd.Env = append(cmd.Environ(), childVariable+"=1", replay.SeedVariable+"=0")

	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", output)
	require.Contains(t, string(output), replay.NoFaults)
}
