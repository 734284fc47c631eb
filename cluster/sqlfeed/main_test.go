package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/saved"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestWithAServer(t *testing.T) {
	url := startServer(t)
	for name, test := range map[string]func(*testing.T, reporter){
		"the command": testCommand, "two feeders": testTwoFeeders, "builds": testBuilds, "a grant": testGrant, "a slow feeder": testSlowFeeder,
		"a pooler": testPooler, "nil pointers": testNilPointers, "indexes of a user": testIndexes,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, connect(t, url))
		})
	}
}

// startSilo bootstraps a cluster on the loopback interface. Its lease outlasts the pauses of a busy machine.
func startSilo(t *testing.T, ledgers int) *silo.Silo {
	addr := porttest.Addr(t)
	s := must(silo.Start(t.Context(), silo.Config{
		Grains: append(saved.Grains(), purse.Grains()...), Listen: addr, Join: addr, DataDir: t.TempDir(), Ledgers: ledgers,
		Lease: 10 * time.Second, Logger: slog.New(slog.DiscardHandler),
	}))
	t.Cleanup(func() { assert.NoError(t, s.Stop(context.Background())) })

	return s
}

func sqlfeed(ctx context.Context, args ...string) (code int, printed string) {
	var out strings.Builder
	code = run(ctx, args, func(string) string { return "" }, &out, &out)
	return code, out.String()
}

func (r reporter) once(s *silo.Silo, want int, args ...string) string {
	r.t.Helper()
	code, printed := sqlfeed(r.t.Context(), append(args, "--once", "--silos", s.Addr(), "--postgres", r.url)...)
	require.Equal(r.t, want, code, printed)
	return printed
}

func testCommand(t *testing.T, r reporter) {
	s := startSilo(t, 0)
	ctx := t.Context()
	move := func(key, city string) { must(saved.GetProfile(s, key).Move(ctx, saved.Address{City: city})) }
	const cities = `SELECT key, city FROM martinelli."saved.Profile.address" ORDER BY key`
	move("ada", "Ghent")
	require.Contains(t, r.once(s, 0), "first copy")
	require.Equal(t, "ada|Ghent", r.ask(cities))

	// The position cannot be stored, so no row is.
	move("ada", "Lille")
	move("ada", "Bruges")
	r.ask("ALTER TABLE martinelli.feed ADD CONSTRAINT stuck CHECK (as_of IS NULL) NOT VALID")
	r.once(s, exitFailed)
	require.Equal(t, "ada|Ghent", r.ask(cities))
	r.ask("ALTER TABLE martinelli.feed DROP CONSTRAINT stuck")
	require.Contains(t, r.once(s, 0, "--json"), `"changes":2}`)
	require.Equal(t, "ada|Bruges", r.ask(cities))
	require.Contains(t, r.once(s, 0), "changes=0")

	long := "x" + strings.Repeat("é", 600)
	for range 500 {
		long += rand.Text()
	}
	texts := []string{"", "\x00", escapePrefix + "00", escapePrefix, "\xff", `\u0000`, `'; -- "\`, "007", "a\r\n\t\x01😀", long + "a", long + "b"}
	for _, text := range texts {
		move(text, text)
	}
	r.once(s, 0)
	require.Equal(t, fmt.Sprint(len(texts)), r.ask(`SELECT count(DISTINCT key) FROM martinelli.records WHERE coalesce(long_key, key) = value ->> 'city'`))
	require.Subset(t, strings.Split(r.ask(cities), "\n"), []string{
		"|",
		"007|007",
		`\u0000|\u0000`,
		escapePrefix + "ff|" + escapePrefix + "ff",
		escapePrefix + "|" + escapePrefix,
	})

	before := r.ask(cities)
	other := startSilo(t, 0)
	require.Contains(t, r.once(s, exitFailed, "--kind", "Purse"), "was filled with no --kind")
	require.Contains(t, r.once(s, exitFailed, "--kind", "Nothing", "--fresh"), "siloctl list")
	require.Contains(t, r.once(other, exitFailed), "Give --fresh")
	require.Equal(t, before, r.ask(cities))
	r.once(other, 0, "--fresh", "--kind", "Purse")
	require.Empty(t, r.ask(cities))

	r.ask("CREATE SCHEMA taken; CREATE TABLE taken.records AS SELECT 'mine'")
	require.Contains(t, r.once(s, exitFailed, "--schema", "taken"), "new or empty")
	require.Equal(t, "mine", r.ask("TABLE taken.records"))
}

// Purses pay each other across ledgers, and the server cuts both feeders off midway.
func testTwoFeeders(t *testing.T, r reporter) {
	s := startSilo(t, 2)
	var feeders sync.WaitGroup
	defer feeders.Wait()

	ctx, stop := context.WithCancel(t.Context())
	defer stop()

	require.NoError(t, purse.GetPurse(s, 0).Change(ctx, 100))
	for range 2 {
		feeders.Go(func() {
			code, printed := sqlfeed(ctx, "--silos", s.Addr(), "--postgres",
				r.url+" application_name=pair", "--schema", "pair", "--every", "5ms", "--kind", "Purse")
			assert.Zero(t, code, printed)
		})
	}

	const money = `pair."purse.Purse.money"`
	await(t, func() bool { return r.ask("SELECT to_regclass('"+money+"')") != "" })
	r.ask(`CREATE TABLE pair.written (key text, value jsonb);
		CREATE FUNCTION pair.note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO pair.written VALUES (NEW.key, NEW.value); RETURN NEW; END';
		CREATE TRIGGER note AFTER INSERT ON pair.records FOR EACH ROW EXECUTE FUNCTION pair.note()`)

	for i := range int64(12) {
		require.NoError(t, purse.GetPurse(s, 0).Pay(ctx, 1+i%6, 1))
		if i == 6 {
			r.ask("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'pair'")
		}

		await(t, func() bool {
			require.Equal(t, "100", r.ask("SELECT sum(value) FROM "+money))
			return r.ask("SELECT value FROM "+money+" WHERE key = '0'") == fmt.Sprint(99-i)
		})
	}

	require.Equal(t, "24|24", r.ask("SELECT count(*), count(DISTINCT (key, value)) FROM pair.written"))
}

func testBuilds(t *testing.T, r reporter) {
	ctx := t.Context()
	long := strings.Repeat("ü", 40)
	tables := must(openTables(ctx, r.conn, `it's "100%"`))
	r.ask(`SET search_path = "it's ""100%"""`)
	build := func(version uint32, columns ...string) {
		state := cluster.StoredState{Name: "card", Number: 2, Version: version}
		for _, c := range columns {
			path, typ, _ := strings.Cut(c, " ")
			state.Columns = append(state.Columns, cluster.Column{Path: strings.Split(path, "."), Type: typ})
		}
		dropped := cluster.StoredState{Name: "card", Number: 1}
		require.NoError(t, tables.updateViews(ctx, []cluster.StoredKind{{Name: "a.B", States: []cluster.StoredState{state, dropped}}}))
	}
	apply := func(b cluster.FeedBatch) {
		require.NoError(t, tables.transact(ctx, func() error { return tables.apply(ctx, b) }))
	}
	put := func(place, version uint32, values ...string) {
		c := cluster.Change{Kind: "a.B", Key: "k", Place: place}
		for i, value := range values {
			c.Records = append(c.Records, cluster.Record{Version: version, Event: uint64(i + 1), Value: []byte(value)})
		}
		apply(cluster.FeedBatch{Changes: []cluster.Change{c}})
	}
	build(1, "key integer", "at.first time", "at.last time", "weight number", `o'"\k boolean`, long+"a json", long+"b text")
	put(1, 1, `{"key":"dropped"}`)
	put(2, 1, `{"key":"18446744073709551615","at":{"first":"0001-01-01T00:00:00Z","last":"+010000-01-01T00:00:00Z"},"weight":"NaN","o'\"\\k":true,"`+
		long+`a":[1],"`+long+`b":"b"}`)
	require.Equal(t, "k|1|18446744073709551615|0001-01-01 00:00:00+00||NaN|t|[1]|b", r.ask(`TABLE "a.B.card"`))

	r.ask(`CREATE VIEW mine AS SELECT "value.key", weight FROM "a.B.card"`)
	build(2, "town text", "weight text", "key integer")
	require.Equal(t, "|", r.ask("TABLE mine"), "it is not migrated")
	put(2, 2, `{"town":"Ghent","weight":"heavy","key":7}`)
	require.Equal(t, "7|", r.ask("TABLE mine"))
	require.Equal(t, "Ghent|heavy", r.ask(`SELECT town, "weight:text" FROM "a.B.card"`))

	// A feeder that starts waits for no report.
	report := connect(t, r.url)
	report.ask("BEGIN; TABLE " + tables.name("a.B.card"))
	tables.viewKinds = nil
	build(2, "town text", "weight text", "key integer")
	put(2, 2)
	require.Empty(t, r.ask("TABLE mine"))

	visits := cluster.StoredState{Name: "visits", Is: "grains.Journal", Number: 3, Version: 1, Columns: []cluster.Column{{Type: "text"}}}
	require.NoError(t, tables.updateViews(ctx, []cluster.StoredKind{{Name: "a.B", States: []cluster.StoredState{visits}}, {Name: "saga:ship", Is: "saga"}}))
	for segment := range wire.SegmentsOf(3) {
		put(segment, 1, `"home"`)
		put(segment, 1, `"home"`, `"cart"`)
		break
	}
	require.Equal(t, "1|home\n2|cart", r.ask(`SELECT event, value FROM "a.B.visits" ORDER BY 1`))
	runs := []cluster.Record{{Version: 1, Value: []byte(`{"phase":"running","data":{}}`)}}
	apply(cluster.FeedBatch{Drop: []string{"a.B"}, Changes: []cluster.Change{{Kind: "saga:ship", Key: "first", Place: 1, Records: runs}}})
	require.Equal(t, "first|1|running||||{}", r.ask(`TABLE "saga:ship"`))
	require.Equal(t, "1", r.ask("SELECT count(*) FROM records"))
}

func textOf(kind, text string) cluster.Change {
	return cluster.Change{Kind: kind, Key: text, Place: 1, Records: []cluster.Record{{Version: 1, Value: []byte(`"` + text + `"`)}}}
}

func valueOf(key, value string) cluster.Change {
	return cluster.Change{Kind: "a.B", Key: key, Place: 1, Records: []cluster.Record{{Version: 1, Value: []byte(value)}}}
}

func store(ctx context.Context, to *tables, changes ...cluster.Change) error {
	return to.transact(ctx, func() error { return to.apply(ctx, cluster.FeedBatch{Changes: changes}) })
}

// Behind PgBouncer each transaction may have another connection. So none may leave a prepared statement.
func testPooler(t *testing.T, r reporter) {
	ctx := t.Context()
	f := must(parse([]string{"--silos", "a:1", "--postgres", r.url}, func(string) string { return "" }, nil))
	r.conn = must(pgx.ConnectConfig(ctx, f.database))
	defer r.conn.Close(ctx)

	s := &session{feeder: f, tables: must(openTables(ctx, r.conn, "pooled")), feed: &overtaken{copies: 1}}
	s.log = slog.New(slog.DiscardHandler)
	require.NoError(t, s.tables.transact(ctx, func() error { return s.update(ctx) }))
	require.NoError(t, s.tables.updateViews(ctx, []cluster.StoredKind{{Name: "a.B", States: []cluster.StoredState{{Name: "n", Number: 1}}}}))
	require.Equal(t, "0", r.ask(`SELECT key FROM pooled."a.B.n"`))
	require.Empty(t, r.ask("SELECT statement FROM pg_prepared_statements"))
}

func testNilPointers(t *testing.T, r reporter) {
	ctx := t.Context()
	tables := must(openTables(ctx, r.conn, "pointers"))
	require.NoError(t, store(ctx, tables, valueOf("nil", `null`), valueOf("unset", `{"to":null}`),
		valueOf("text", `{"to":"null"}`), valueOf("no", `{"to":false}`)))
	state := cluster.StoredState{Name: "n", Number: 1, Version: 1, Columns: []cluster.Column{{Type: "json"}, {Path: []string{"to"}, Type: "json"}}}
	require.NoError(t, tables.updateViews(ctx, []cluster.StoredKind{{Name: "a.B", States: []cluster.StoredState{state}}}))
	require.Equal(t, "nil|t|t\nno|f|f\ntext|f|f\nunset|f|t", r.ask(`SELECT key, value IS NULL, "to" IS NULL FROM pointers."a.B.n" ORDER BY key`))
}

func testIndexes(t *testing.T, r reporter) {
	ctx := t.Context()
	long := ""
	for len(long) < 4000 {
		long += rand.Text()
	}

	var printed strings.Builder
	s := &session{feeder: &feeder{log: slog.New(slog.NewTextHandler(&printed, nil))}, tables: must(openTables(ctx, r.conn, "indexed")), feed: &overtaken{}}
	r.ask(`CREATE UNIQUE INDEX names ON indexed.records ((value ->> 'name')); CREATE INDEX ON indexed.records (((value ->> 'age')::int));
		CREATE INDEX ON indexed.records USING hash ((value ->> 'note')); CREATE INDEX ON indexed.records (left(value ->> 'note', 500))`)
	require.NoError(t, store(ctx, s.tables, valueOf("a", `{"name":"Ada"}`), valueOf("b", `{"name":"`+long+`"}`), valueOf("c", `{"note":"`+long+`"}`),
		valueOf("d", `{"age":"old"}`), valueOf("e", `{"name":"Ada"}`), valueOf("f", `{"age":7}`)))
	require.Equal(t, "a c f", r.ask("SELECT string_agg(key, ' ' ORDER BY key) FROM indexed.records WHERE value IS NOT NULL AND problem IS NULL"))
	require.Regexp(t, `^b\|PostgreSQL refuses the value: index row .*"names"\nd\|.*"old"\ne\|.*unique.*"names"$`,
		r.ask("SELECT key, problem FROM indexed.records WHERE value IS NULL ORDER BY key"))

	s.logProgress()
	require.Regexp(t, "WARN.*has refused values.*rows=3", printed.String())

	require.NoError(t, store(ctx, s.tables, valueOf("b", `{"name":"Bob"}`)))
	require.Equal(t, "Bob|", r.ask("SELECT value ->> 'name', problem FROM indexed.records WHERE key = 'b'"))
	r.ask("CREATE INDEX ON indexed.records (long_key)")
	require.ErrorContains(t, store(ctx, s.tables, valueOf(long, "{}")), "also without its value")
}

// PostgreSQL tries the cheapest condition first. This one fails for the key of the other kind, and would name it.
func testGrant(t *testing.T, r reporter) {
	ctx := t.Context()
	tables := must(openTables(ctx, r.conn, "granted"))
	require.NoError(t, store(ctx, tables, textOf("a.Open", "7"), textOf("a.Closed", "secret")))
	require.NoError(t, tables.updateViews(ctx, []cluster.StoredKind{{Name: "a.Open", States: []cluster.StoredState{{Name: "n", Number: 1}}}}))
	r.ask(`CREATE ROLE clerk; GRANT USAGE ON SCHEMA granted TO clerk; GRANT SELECT ON granted."a.Open.n" TO clerk;
		SET ROLE clerk; SET enable_indexscan = off; SET enable_bitmapscan = off;
		CREATE FUNCTION pg_temp.positive(text) RETURNS bool LANGUAGE plpgsql COST 0.001 AS 'BEGIN RETURN $1::int > 0; END'`)
	require.Equal(t, "7", r.ask(`SELECT key FROM granted."a.Open.n" WHERE pg_temp.positive(key)`))
}

// overtaken is a feed that needs so many copies to reach a position.
type overtaken struct {
	source
	copies int
}

func (o *overtaken) Next(context.Context) (cluster.FeedBatch, error) {
	o.copies--
	if o.copies < 0 {
		return cluster.FeedBatch{Position: "end"}, nil
	}
	return cluster.FeedBatch{Drop: []string{"a.B"}, Changes: []cluster.Change{textOf("a.B", fmt.Sprint(o.copies))}}, nil
}

func (*overtaken) Elsewhere() []string { return nil }

func testSlowFeeder(t *testing.T, r reporter) {
	ctx := t.Context()
	s := &session{feeder: &feeder{log: slog.New(slog.DiscardHandler)}, tables: must(openTables(ctx, r.conn, "slow"))}
	update := func(copies int) error {
		s.feed = &overtaken{copies: copies}
		return s.tables.transact(ctx, func() error { return s.update(ctx) })
	}
	require.NoError(t, update(2))

	err := update(10)
	require.ErrorContains(t, err, "fewer kinds")
	require.False(t, isFinal(err))
	require.Equal(t, "0", r.ask("SELECT key FROM slow.records"))
}

func TestTheCommandLine(t *testing.T) {
	code, printed := sqlfeed(t.Context(), "--help")
	require.Zero(t, code)
	require.Contains(t, printed, "\n  --postgres URL")

	for args, want := range map[string]string{
		"--silos=": "give --silos", "--every 1h": "--once", "--schema=": "1 to 63 bytes", "more": "only flags", "--postgres port=x": "--postgres: ",
	} {
		_, err := parse(strings.Fields("--silos a:1 --postgres dbname=b "+args), func(string) string { return "" }, nil)
		require.ErrorContains(t, err, want)
	}
}
