package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnAcceptedSignatureGetsANewNumber(t *testing.T) {
	t.Parallel()
	e := evolve(t)
	run := func(wantCode int, flags ...string) string {
		t.Helper()
		write(t, e.src, e.dir, "bank.go")
		code, out, errs := command(t, e.dir, flags...)
		require.Equal(t, wantCode, code, errs)
		return out + errs
	}
	before := e.lock()
	e.change("Deposit(ctx context.Context, a Amount)", "Deposit(ctx context.Context, n int64, a Amount)")
	said := run(1, "-accept", "bank.Account.Close")
	require.Contains(t, said, "grain_gen.lock: needs -accept bank.Account.Deposit\n")
	require.NotContains(t, said, "refuses this change")
	require.Contains(t, run(1, "-accept", "bank.Account.Deposit", "-proto", "bank.proto"), "because of earlier builds")

	run(0, "-accept", "bank.Account.Close,bank.Account.Deposit")
	require.Equal(t, strings.NewReplacer("Deposit (Amount)\n", "Deposit (Amount) // retired\n",
		"Close ()\n", "Close ()\n\t4 Deposit (int, Amount)\n").Replace(before), e.lock())
	require.Contains(t, read(t, e.dir, "grain_gen.go"), `Number: 4, Name: "Deposit"`)
	run(0, "-check")

	e.change("n int64", "n int32")
	require.Contains(t, run(1), "had an integer of 64 bits, which now has 32, which breaks")
	run(0, "-accept", "bank.Account.Deposit")
	require.Contains(t, e.lock(), "\t4 Deposit (int, Amount) // retired\n\t5 Deposit (int, Amount) // bits 32\n")
}

func TestTheVerdictNamesTheCause(t *testing.T) {
	t.Parallel()

	const data, builds = "refuses this change\n", "refuses this change, because of earlier builds\n"
	argument := []string{"Close(ctx context.Context)", "Close(ctx context.Context, n int)"}
	cases := map[string]struct {
		lock, source []string // replacements
		want         string
	}{
		"durable":     {[]string{"Close ()", "Close () // durable"}, argument, data},
		"reminder":    {[]string{"Close ()", "Close () // reminder"}, argument, data},
		"oncestored":  {[]string{"Close ()", "Close () // once stored"}, argument, data},
		"oldlock":     {[]string{"format 2", ""}, argument, data},
		"storedfield": {nil, []string{"Units int64", "Units string"}, data},
		"sentfield":   {[]string{"balance Amount", "balance bool"}, []string{"Units int64", "Units string", "State[Amount]", "State[bool]"}, builds},
		"mistake":     {nil, []string{"\tClose(ctx", "\t//grain:was Shut\n\tEnd(ctx", ") Close(", ") End("}, ""},
	}

	dir, _ := scratch(t)
	for name, c := range cases {
		e := evolveIn(t, filepath.Join(dir, name))
		e.change(c.source...)
		write(t, e.src, e.dir, "bank.go")
		write(t, strings.NewReplacer(c.lock...).Replace(read(t, e.dir, "grain_gen.lock")), e.dir, "grain_gen.lock")
	}

	code, out, errs := command(t, dir, "-accept", "bank.Account.Close", "./...")
	require.Equal(t, 1, code)

	for name, c := range cases {
		require.Contains(t, errs, name+"/bank.go:")
		if summaryPrefix := name + "/grain_gen.lock: "; c.want == "" {
			require.NotContains(t, out, summaryPrefix+"refuses")
		} else {
			require.Contains(t, out, summaryPrefix+c.want)
		}
	}
}
