package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/replay"
)

func TestTheVerdictOnASecondRun(t *testing.T) {
	t.Parallel()

	failure := func(output string) outcome { return outcome{output: output, err: errors.New("exit status 1")} }
	const steps = replay.StepsPrefix
	for _, c := range []struct {
		hasExactReplay bool
		first, second  outcome
		want           string
	}{
		{true, failure(steps + "7\n--- FAIL (1s)"), failure(steps + "7\n--- FAIL (2s)"), "repeated exactly"},
		{true, failure(steps + "7"), failure(steps + "8"), "in a different way"},
		{true, failure("panic: a"), failure("panic: b"), "in a different way"},
		{true, failure("panic: a"), failure("panic: a"), "failed again."},
		{true, failure(steps + "7"), outcome{}, "did not repeat. Check"},
		{false, failure(""), outcome{}, "Without exact replay"},
		{false, failure(""), failure(""), "failed again."},
	} {
		require.Contains(t, seedSearch{pkg: testPackage{hasExactReplay: c.hasExactReplay}}.describeRerun(c.first, c.second), c.want)
	}
}

func TestTheReplayCommandKeepsTheLimits(t *testing.T) {
	t.Parallel()
	c, err := parse(strings.Fields("test --seeds 100 ./... --memory 500"))
	require.NoError(t, err)
	s := seedSearch{options: c.(*testCommand), pkg: testPackage{path: "example.com/shop"}, test: "TestPay/ada's_(1)"}
	require.Equal(t, `go tool martinelli test --run '^TestPay$/^ada\x27s_\(1\)$' --seed 7 --memory 500 example.com/shop`, s.replayCommand(7))
}

func TestWrongFlagsOfTestAreRefused(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"--seeds -1", "--seed 1 --seeds 2", "--parallel 0", "--memory 0", "--timeout 0s"} {
		_, err := parse(strings.Fields("test " + flags))
		require.ErrorContains(t, err, strings.Fields(flags)[0])
	}
}
