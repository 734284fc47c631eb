package postgres_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/state/postgres"
	"github.com/martinelli-go/martinelli/grains/statetest"
)

// loseStatements has a connection forget what its client has prepared.
func loseStatements(ctx context.Context, c *pgx.Conn) (bool, error) {
	return true, c.PgConn().Exec(ctx, "DEALLOCATE ALL").Close()
}

// leaveStatements has a client forget what it has prepared, and its connection keep that.
func leaveStatements(ctx context.Context, c *pgx.Conn) (bool, error) {
	rows, _ := c.Query(ctx, "SELECT name, statement FROM pg_prepared_statements", pgx.QueryExecModeExec)
	left, err := pgx.CollectRows(rows, pgx.RowToStructByPos[struct{ Name, SQL string }])
	if err == nil {
		err = c.DeallocateAll(ctx)
	}

	for i := 0; err == nil && i < len(left); i++ {
		_, err = c.PgConn().Prepare(ctx, left[i].Name, left[i].SQL, nil)
	}

	return true, err
}

// Behind PgBouncer, either may happen between two transactions.
func testPoolers(t *testing.T, direct *pgxpool.Pool) {
	for name, between := range map[string]func(context.Context, *pgx.Conn) (bool, error){"lost": loseStatements, "left": leaveStatements} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			config := direct.Config()
			_, err := direct.Exec(ctx, "CREATE SCHEMA pooled_"+name)
			require.NoError(t, err)
			config.PrepareConn, config.MaxConns, config.ConnConfig.RuntimeParams["search_path"] = between, 1, "pooled_"+name
			pool, err := pgxpool.NewWithConfig(ctx, config)
			require.NoError(t, err)
			defer pool.Close()

			_, err = postgres.New(ctx, pool) // as another silo does
			require.NoError(t, err)
			plain, err := postgres.New(ctx, pool)
			require.NoError(t, err)
			p := statetest.Forgetting(plain.(state.Fencer))
			keys := []string{"", "a\x00\xff", noise(3000)}
			for _, key := range keys {
				last := ""
				for _, value := range []string{`\x00`, "", "\x00\xff", "z"} {
					before, err := replace(ctx, p, key, 2, value)
					require.NoError(t, err)
					require.Equal(t, last, before)
					last = value
				}

				_, err = replace(ctx, p, key, 1, "late")
				require.ErrorIs(t, err, state.ErrFenced)
			}

			var listed []string
			for e, err := range p.List(ctx, "test.Grain") {
				require.NoError(t, err)
				listed = append(listed, e.Grain.Key())
			}

			require.Equal(t, keys, listed)

			_, err = pool.Exec(ctx, "ALTER TABLE martinelli_state ADD CONSTRAINT stuck CHECK (value <> 'no')")
			require.NoError(t, err)
			_, err = replace(ctx, p, "a", 2, "no")
			require.ErrorContains(t, err, "stuck")
		})
	}
}
