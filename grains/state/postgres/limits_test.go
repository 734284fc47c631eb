package postgres_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/state/postgres"
	"github.com/martinelli-go/martinelli/grains/statetest"
)

var field = state.Field{Number: 1, Name: "n"}

// replace loads a field and saves a value, as a grain's first call does. It returns the value before.
func replace(ctx context.Context, p state.Provider, key string, token uint64, value string) (string, error) {
	by := state.Owner{Grain: statetest.ID(key), Token: token}
	found, err := p.Load(ctx, by, []state.Field{field})
	if err != nil {
		return "", err
	}

	_, err = p.Save(ctx, by, field, state.Record{Version: found[0].Version, Value: []byte(value)})
	return string(found[0].Value), err
}

// noise is a text that cannot be compressed.
func noise(size int) string {
	b := make([]byte, size)
	_, _ = rand.Read(b) // never fails
	return string(b)
}

func TestLimitsOfDatabases(t *testing.T) {
	t.Parallel()

	s := start(t)
	admin := s.pool("postgres")
	database := func(t *testing.T, name string) func(sql string, args ...any) {
		_, err := admin.Exec(t.Context(), "CREATE DATABASE "+name)
		require.NoError(t, err)
		pool := s.pool(name)

		return func(sql string, args ...any) {
			_, err := pool.Exec(t.Context(), sql, args...)
			require.NoError(t, err)
		}
	}

	t.Run("a role that may not create tables follows the advice", func(t *testing.T) {
		exec := database(t, "roles")
		exec("CREATE ROLE shop LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
		pool := s.pool("roles user=shop")
		_, err := postgres.New(t.Context(), pool)
		require.ErrorContains(t, err, "Run postgres.Schema")

		exec(postgres.Schema)
		_, err = postgres.New(t.Context(), pool)
		require.ErrorContains(t, err, "may not use")

		_, grant, _ := strings.Cut(err.Error(), "run: ")
		exec(grant)
		p, err := postgres.New(t.Context(), pool)
		require.NoError(t, err)

		for _, key := range []string{"home", noise(3000)} {
			_, err = replace(t.Context(), p, key, 1, "a")
			require.NoError(t, err)
		}

		exec("CREATE SCHEMA shop AUTHORIZATION shop") // the default search path has it first
		_, err = postgres.New(t.Context(), pool)
		require.ErrorContains(t, err, "in the schema shop would hide the one in public")

		exec("CREATE SCHEMA second")
		for options, want := range map[string]string{"user=shop search_path=public": "a", "search_path=second,public": ""} {
			p, err := postgres.New(t.Context(), s.pool("roles "+options))
			require.NoError(t, err)
			before, err := replace(t.Context(), p, "home", 2, "b")
			require.NoError(t, err)
			require.Equal(t, want, before, "the owner of a table gets another in each schema")
		}
	})

	for _, level := range []string{"serializable", "repeatable read"} {
		t.Run("the default isolation is "+level, func(t *testing.T) {
			name := strings.Fields(level)[0]
			database(t, name)(fmt.Sprintf("ALTER DATABASE %s SET default_transaction_isolation = '%s'", name, level))
			pool := s.pool(name + " pool_max_conns=8")
			p, err := postgres.New(t.Context(), pool)
			require.NoError(t, err)
			testLoadBehindFirstSave(t, pool)

			var all errgroup.Group
			for i := range 8 {
				all.Go(func() (err error) {
					for j := 0; j < 30 && err == nil; j++ {
						_, err = replace(t.Context(), p, fmt.Sprint(j, "/", i), 1, "a")
						if err == nil {
							_, err = p.Load(t.Context(), state.Owner{Grain: statetest.ID(fmt.Sprint("shared", j)), Token: 1}, []state.Field{field})
						}
					}

					return err
				})
			}

			require.NoError(t, all.Wait())

			// An owner saves until its successor has loaded, which is with a provider that has seen no failure.
			for token := uint64(1); token < 10; token++ {
				successor, err := postgres.New(t.Context(), pool)
				require.NoError(t, err)
				saved := ""
				began := make(chan struct{})
				var saves errgroup.Group
				saves.Go(func() error {
					for n := 0; ; n++ {
						_, err := replace(t.Context(), p, "race", token, fmt.Sprint(token, "/", n))
						if n == 0 {
							close(began)
						}

						if err != nil {
							return err
						}

						saved = fmt.Sprint(token, "/", n)
					}
				})

				<-began
				found, err := successor.Load(t.Context(), state.Owner{Grain: statetest.ID("race"), Token: token + 1}, []state.Field{field})
				require.NoError(t, err)
				require.ErrorIs(t, saves.Wait(), state.ErrFenced)
				require.Equal(t, saved, string(found[0].Value))
			}
		})
	}

	t.Run("a save that fails at its commit is an error", func(t *testing.T) {
		exec := database(t, "commits")
		p, err := postgres.New(t.Context(), s.pool("commits"))
		require.NoError(t, err)

		for _, code := range []string{"P0001", "40001"} { // after the second, the provider commits by a statement
			exec(`CREATE OR REPLACE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no commit' USING ERRCODE = '` + code + `'; END $$;
				DROP TRIGGER IF EXISTS refuse ON martinelli_state;
				CREATE CONSTRAINT TRIGGER refuse AFTER UPDATE ON martinelli_state INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION refuse()`)
			_, err = replace(t.Context(), p, "home", 1, "a")
			require.ErrorContains(t, err, "no commit")
		}
	})

	t.Run("long keys are apart, fenced and listed", func(t *testing.T) {
		database(t, "long")
		p, err := postgres.New(t.Context(), s.pool("long"))
		require.NoError(t, err)
		keys := []string{noise(1 << 20)}
		common := noise(2800)
		for size := 2640; size < 2760; size++ { // across the limit, and more than a page
			keys = append(keys, common[:size])
		}

		var want, listed []string
		for i, key := range keys {
			before, err := replace(t.Context(), p, key, 1, fmt.Sprint(i))
			require.NoError(t, err)
			require.Empty(t, before)

			before, err = replace(t.Context(), p, key, 2, "new")
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(i), before)

			_, err = replace(t.Context(), p, key, 1, "late")
			require.ErrorIs(t, err, state.ErrFenced)
			want = append(want, fmt.Sprint(len(key), true, field.Number))
		}

		for e, err := range p.(state.Lister).List(t.Context(), "test.Grain") {
			require.NoError(t, err)
			key := e.Grain.Key()
			listed = append(listed, fmt.Sprint(len(key), key == keys[0] || strings.HasPrefix(common, key), e.Field))
		}

		require.ElementsMatch(t, want, listed)
	})

	t.Run("a cleared key leaves the table, if the role may delete", func(t *testing.T) {
		exec := database(t, "cleared")
		exec(postgres.Schema + "; CREATE ROLE early LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC;" +
			"GRANT SELECT, INSERT, UPDATE ON martinelli_state TO early; GRANT USAGE ON martinelli_version TO early")

		keys := []string{"home", noise(2500), noise(3000)}
		for _, role := range []string{"early", "postgres"} {
			pool := s.pool("cleared user=" + role)
			plain, err := postgres.New(t.Context(), pool)
			require.NoError(t, err)

			p := statetest.Forgetting(plain.(state.Fencer))
			for _, key := range keys {
				_, err = replace(t.Context(), p, key, 1, "a")
				require.NoError(t, err)
				by := state.Owner{Grain: statetest.ID(key), Token: 1}
				listed := false
				found, err := p.Load(t.Context(), by, []state.Field{{Number: 2}, field})
				require.NoError(t, err)

				for e := range p.List(t.Context(), "test.Grain") {
					listed = listed || e.Grain == by.Grain
				}

				require.True(t, listed)
				_, err = p.Save(t.Context(), by, field, state.Record{Version: found[1].Version})
				require.NoError(t, err)
			}

			var rows int
			require.NoError(t, pool.QueryRow(t.Context(), "SELECT count(*) FROM martinelli_state").Scan(&rows))
			require.Equal(t, role == "postgres", rows == 1, "%d rows, with that of the slot", rows)
		}
	})

	// These are the table and the statements of release 0.2. It takes a long key that the server can compress.
	t.Run("the last release shares its rows", func(t *testing.T) {
		exec := database(t, "old")
		exec(`CREATE SEQUENCE martinelli_version; CREATE TABLE martinelli_state (kind bytea NOT NULL, key bytea NOT NULL,
			field bigint NOT NULL, token numeric NOT NULL, version bigint NOT NULL DEFAULT 0, value bytea, PRIMARY KEY (kind, key, field))`)
		pool := s.pool("old")
		p, err := postgres.New(t.Context(), pool)
		require.NoError(t, err)

		old := func(key string, token int, value string) (before string) {
			exec(`INSERT INTO martinelli_state AS s (kind, key, field, token) VALUES ('test.Grain', $1, 1, $2)
				ON CONFLICT (kind, key, field) DO UPDATE SET token = excluded.token WHERE s.token < excluded.token`, []byte(key), token)
			var found []byte
			require.NoError(t, pool.QueryRow(t.Context(), `SELECT value FROM martinelli_state WHERE key = $1 AND field = 1`, []byte(key)).Scan(&found))
			exec(`UPDATE martinelli_state SET value = $3, version = nextval('martinelli_version') WHERE key = $1 AND field = 1 AND token <= $2`,
				[]byte(key), token, []byte(value))

			return string(found)
		}

		for _, key := range []string{"home", noise(2500), strings.Repeat("k", 20_000)} {
			old(key+"1", 1, "old")
			before, err := replace(t.Context(), p, key+"1", 2, "new")
			require.NoError(t, err)
			require.Equal(t, "old", before)
			require.Equal(t, "new", old(key+"1", 1, "late"))
			require.Equal(t, "new", old(key+"1", 3, "old"), "the late save has changed nothing")

			_, err = replace(t.Context(), p, key+"2", 1, "new")
			require.NoError(t, err)
			require.Equal(t, "new", old(key+"2", 2, "old"))

			_, err = replace(t.Context(), p, key+"2", 1, "late")
			require.ErrorIs(t, err, state.ErrFenced)
		}

		// Only a row with a later token stops a suspended process of it.
		forgets := statetest.Forgetting(p.(state.Fencer))
		segment := state.Field{Number: 1 << 31}
		for key, next := range map[string]state.Provider{"during the upgrade": p, "after it": forgets} {
			old(key, 1, "old")
			by := state.Owner{Grain: statetest.ID(key), Token: 2}
			found, err := next.Load(t.Context(), by, []state.Field{field})
			require.NoError(t, err)
			_, err = forgets.Save(t.Context(), by, field, state.Record{Version: found[0].Version})
			require.NoError(t, err)

			_, err = forgets.Load(t.Context(), by, []state.Field{segment})
			require.NoError(t, err)
			var fences int
			require.NoError(t, pool.QueryRow(t.Context(), "SELECT count(*) FROM martinelli_state WHERE key = $1 AND token = 2", []byte(key)).Scan(&fences))
			require.Equal(t, 2, fences, key)
		}

		for e, err := range forgets.List(t.Context(), "test.Grain") {
			require.NoError(t, err)
			require.Contains(t, []uint32{field.Number, segment.Number}, e.Field)
		}
	})
}

// A trigger holds a first save back until the load of the next owner waits for it.
func testLoadBehindFirstSave(t *testing.T, pool *pgxpool.Pool) {
	ctx := t.Context()
	owners := [2]state.Provider{}
	for i := range owners {
		p, err := postgres.New(ctx, pool)
		require.NoError(t, err)
		owners[i] = statetest.Forgetting(p.(state.Fencer))
	}

	_, err := pool.Exec(ctx, `CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END $$;
		CREATE TRIGGER hold AFTER INSERT ON martinelli_state FOR EACH ROW WHEN (NEW.value = 'held') EXECUTE FUNCTION hold()`)
	require.NoError(t, err)
	gate, err := pool.Begin(ctx)
	require.NoError(t, err)
	defer func() { _ = gate.Rollback(ctx) }()

	_, err = gate.Exec(ctx, "SELECT pg_advisory_xact_lock(1)")
	require.NoError(t, err)

	var both errgroup.Group
	var found [2][]state.Record
	for i, p := range owners {
		both.Go(func() (err error) {
			by := state.Owner{Grain: statetest.ID("first"), Slot: 1, Token: uint64(i + 1)}
			found[i], err = p.Load(ctx, by, []state.Field{field})
			if err == nil && i == 0 {
				_, err = p.Save(ctx, by, field, state.Record{Value: []byte("held")})
			}

			return err
		})

		require.Eventually(t, func() bool {
			var waiting int
			return pool.QueryRow(ctx, "SELECT count(*) FROM pg_locks WHERE NOT granted").Scan(&waiting) == nil && waiting > i
		}, time.Minute, 5*time.Millisecond)
	}

	require.NoError(t, gate.Commit(ctx))
	require.NoError(t, both.Wait())
	require.Equal(t, "held", string(found[1][0].Value))
}
