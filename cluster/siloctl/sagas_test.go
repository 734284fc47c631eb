package main

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

func pay(context.Context, grains.Caller, *string) error {
	return errors.New("the bank is \x1b[31mclosed")
}
func refund(context.Context, grains.Caller, *string) error { return errors.New("still closed") }

// sagasOn returns a function that runs the command, requires an exit code, and returns the output.
func sagasOn(t *testing.T, c *graintest.Cluster) func(code int, args string) string {
	return func(code int, args string) string {
		t.Helper()

		time.Sleep(100 * time.Millisecond) // lists follow a moment later
		var out bytes.Buffer
		p := program{stdout: &out, stderr: &out, getenv: func(string) string { return "a:1" },
			connect: func(context.Context, cluster.Config) (*cluster.Client, func() error, error) {
				return c.Client, func() error { return nil }, nil
			}}
		require.Equal(t, code, p.run(t.Context(), strings.Fields("sagas "+args)), out.String())
		require.NotContains(t, out.String(), "\x1b")

		return out.String()
	}
}

func TestSagas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		buy := txn.Saga("buy", txn.Call(pay, refund))
		c := graintest.Start(t, 1, txn.SagaKinds(buy, wire.StringCodec[string](), nil))
		sagas := sagasOn(t, c)
		require.Equal(t, "saga buy: 0 of 0 shown, 0 stuck\n", sagas(exitHealthy, ""))
		require.NoError(t, buy.At(c, "old").Start(t.Context(), ""))
		time.Sleep(20 * time.Second)
		require.NoError(t, buy.At(c, "-\x1bnew").Start(t.Context(), ""))

		all := sagas(exitUnhealthy, "")
		t.Log("\n" + all)
		require.Regexp(t, `(?s)2 of 2 shown, 1 stuck.*old .*running, stuck .*pay .*problem: the bank is .*-\?new .*running .*has stuck runs: 1`, all)
		require.NotContains(t, all, "has reached its pivot")
		require.Contains(t, sagas(exitUnhealthy, "buy --limit 1"), "1 of 2 shown")
		require.Contains(t, sagas(exitUnhealthy, "--stuck --json"), `"tries": 5`)
		require.Contains(t, sagas(exitHealthy, "show buy -- -\x1bnew"), "running")
		sagas(exitHealthy, "resume buy old")
		require.Contains(t, sagas(exitHealthy, "show buy old --json"), `"tries": 6`)
		require.Contains(t, sagas(exitHealthy, "cancel buy old"), "compensating")
		require.Contains(t, sagas(exitUsage, "abandon buy old"), "--yes")
		require.Contains(t, sagas(exitHealthy, "abandon buy old --yes"), "not compensated: pay")
		require.Contains(t, sagas(exitHealthy, "--finished"), "abandoned")

		require.Contains(t, sagas(exitUnhealthy, "cancel buy old"), "too late")
		require.Contains(t, sagas(exitUnhealthy, "show buy other"), "no such run")
		require.Contains(t, sagas(exitUnhealthy, "sell"), `they have ["buy"]`)
		for _, wrong := range []string{"cancel buy", "stop buy old", "--limit 0", "--stuck --finished"} {
			sagas(exitUsage, wrong)
		}
	})
}

func TestSagasShowsThePivot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		buy := txn.Saga("buy", txn.Call(pay, refund).Pivot())
		c := graintest.Start(t, 1, txn.SagaKinds(buy, wire.StringCodec[string](), nil))
		sagas := sagasOn(t, c)
		require.NoError(t, buy.At(c, "a").Start(t.Context(), ""))
		require.Contains(t, sagas(exitHealthy, ""), "has reached its pivot")
		require.Contains(t, sagas(exitHealthy, "show buy a --json"), `"reached_pivot": true`)
		require.Contains(t, sagas(exitUnhealthy, "cancel buy a"), "too late")
		require.NotContains(t, sagas(exitHealthy, "abandon buy a --yes"), "pivot")
	})
}

func TestSagasWithoutAMajorityPointsToStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, txn.SagaKinds(txn.Saga("buy", txn.Call(pay, refund)), wire.StringCodec[string](), nil))
		c.Kill(1)
		c.Kill(2)
		time.Sleep(10 * time.Second)

		for _, args := range []string{"", "show buy a"} {
			require.Contains(t, sagasOn(t, c)(exitUnhealthy, args), "run siloctl status")
		}
	})
}
