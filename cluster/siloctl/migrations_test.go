package main

import (
	"bytes"
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// migrating is a fake admin that gives its answers in turn, and the last one for ever.
type migrating struct {
	scripted
	answers []cluster.Migrations
}

func (m *migrating) Migrations(context.Context) (cluster.Migrations, error) {
	next := m.answers[0]
	if len(m.answers) > 1 {
		m.answers = m.answers[1:]
	}
	return next, nil
}

func askMigrations(t *testing.T, answers []cluster.Migrations, args ...string) (code int, stdout, stderr string) {
	synctest.Test(t, func(t *testing.T) {
		var out, errs bytes.Buffer
		p := program{
			stdout: &out, stderr: &errs, getenv: func(string) string { return "a:1" },
			connectAsAdmin: func(context.Context, cluster.Config, string) (admin, error) {
				return &migrating{answers: answers}, nil
			},
		}

		code, stdout, stderr = p.run(t.Context(), append([]string{"migrations"}, args...)), out.String(), errs.String()
	})

	return code, stdout, stderr
}

func TestMigrations(t *testing.T) {
	t.Parallel()
	at := func(phase link.MigrationPhase, percent int, detail string, failures ...link.MigrationFailure) cluster.Migrations {
		return cluster.Migrations{All: []cluster.Migration{{
			Kind: "shop.User", Part: "name", Version: 2, Phase: phase, Percent: percent, Converted: int64(percent), Detail: detail,
			Failed: len(failures), Failures: failures,
		}}}
	}
	running := at(cluster.MigrationRunning, 40, "")
	done := at(cluster.MigrationDone, 100, "The migration may be removed")
	failing := at(cluster.MigrationFailing, 99, "Mend it", link.MigrationFailure{Key: "ada\x1b", Error: "it panicked"})

	code, out, _ := askMigrations(t, []cluster.Migrations{running})
	require.Equal(t, exitHealthy, code)
	require.Regexp(t, `shop\.User │ name to version 2 │ running │ 40% +│ +40 │ +0`, out)

	code, out, _ = askMigrations(t, []cluster.Migrations{failing})
	require.Equal(t, exitUnhealthy, code)
	require.Contains(t, out, "shop.User name to version 2: Mend it.\n  \"ada\\x1b\": it panicked\n")

	code, out, _ = askMigrations(t, []cluster.Migrations{failing}, "--json")
	require.Equal(t, exitUnhealthy, code)
	var told cluster.Migrations
	require.NoError(t, json.Unmarshal([]byte(out), &told))
	require.Equal(t, failing, told)

	code, out, errs := askMigrations(t, []cluster.Migrations{running, running, failing, done}, "--wait")
	require.Equal(t, exitHealthy, code)
	require.Equal(t, "shop.User name to version 2: running, 40%, 40 converted, 0 failed\n"+
		"shop.User name to version 2: failing, 99%, 99 converted, 1 failed. Mend it\n", errs)
	require.Contains(t, out, "The migration may be removed.")

	done.Silent = []string{"b:1: no answer"}
	for _, last := range []cluster.Migrations{running, done} {
		code, _, errs = askMigrations(t, []cluster.Migrations{last}, "--wait", "--timeout", "1m")
		require.Equal(t, exitUnhealthy, code)
		require.Contains(t, errs, "not all are done yet")
	}
}
