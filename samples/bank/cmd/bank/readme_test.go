package main

import (
	"bytes"
	"context"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/samples/bank"
)

// The commands of the README do what it says.
func TestTheReadme(t *testing.T) {
	t.Parallel()

	readme, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	var commands [][]string
	for _, m := range regexp.MustCompile(`(?m)^go run \./samples/bank/cmd/bank (.*)$`).FindAllStringSubmatch(string(readme), -1) {
		commands = append(commands, strings.Fields(m[1]))
	}

	require.Equal(t, []string{"serve", "--data", `"$(mktemp`, `-d)"`}, commands[0])

	addr := porttest.Addr(t)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx, addr, []string{"serve", "--data", t.TempDir()}, &bytes.Buffer{}) }()
	defer func() {
		stop()
		require.NoError(t, <-ended)
	}()

	statement := func() string {
		var out bytes.Buffer
		require.NoError(t, run(t.Context(), addr, []string{"statement", "bob"}, &out))
		return out.String()
	}

	for _, args := range commands[1:] {
		var out bytes.Buffer
		require.NoError(t, run(t.Context(), addr, args, &out), "%v", args)
		if args[0] == "statement" {
			require.Contains(t, out.String(), "12.50")
			var shown string // the order goes on paying, so a slow poll may miss any one balance
			paid := func() int { return strings.Count(shown, " 5.00 ") }
			require.Eventually(t, func() bool {
				shown = statement()
				return paid() >= 2
			}, 20*time.Second, 100*time.Millisecond)

			require.Contains(t, shown, formatCents(bank.Cents(1250+500*paid())))
		}
	}
}

func TestAmounts(t *testing.T) {
	t.Parallel()
	for s, want := range map[string]bank.Cents{"12": 1200, "12.5": 1250, "12,50": 1250, " 0.01 ": 1} {
		got, err := parseCents(s)
		require.NoError(t, err, s)
		require.Equal(t, want, got, s)
	}

	for _, s := range []string{"", ".", "-1", "1.234", "1e3", "1.000,50", "99999999999999999999"} {
		_, err := parseCents(s)
		require.ErrorContains(t, err, "is not an amount", s)
	}
}
