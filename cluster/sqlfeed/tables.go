package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the SQL for the two tables. The table "feed" has one row, with the position, and the table "records" has one row
// for each record. An update (feeder.go) calls lock, apply for each batch, and savePosition, all within one transact.

// tables manages the tables of one schema. Their columns do not depend on the application, so a full copy never blocks a report.
type tables struct {
	conn      *pgx.Conn
	schema    string
	viewKinds []cluster.StoredKind // the kinds that the SQL views were last created for
	refused   int                  // values that an index or a constraint has refused, since the last warning
}

const createTablesSQL = `
CREATE TABLE %[1]s (
	only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
	as_of    timestamptz,
	position text NOT NULL,
	kinds    text[]
);
CREATE TABLE %[2]s (
	kind     text COLLATE "C",
	key      text COLLATE "C",
	sort     text NOT NULL,
	state    text,
	event    bigint,
	version  bigint,
	value    jsonb,
	problem  text,
	long_key text,
	field    bigint NOT NULL,
	place    bigint,
	item     integer,
	PRIMARY KEY (kind, key, place, item)
)`

var recordColumns = []string{"kind", "key", "sort", "state", "event", "version", "value", "problem", "long_key", "field", "place", "item"}

// openTables creates the schema and the tables if they are missing.
func openTables(ctx context.Context, conn *pgx.Conn, schema string) (*tables, error) {
	if encoding := conn.PgConn().ParameterStatus("server_encoding"); encoding != "UTF8" {
		return nil, finalError{fmt.Errorf("the database has the encoding %s, which cannot hold all texts. Make one with ENCODING 'UTF8'", encoding)}
	}

	t := &tables{conn: conn, schema: schema}
	return t, t.transactDDL(ctx, func() error {
		var hasSchema, hasTables bool
		err := conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_namespace WHERE nspname = $1),
			EXISTS (SELECT FROM pg_tables WHERE schemaname = $1 AND tablename = 'feed')`, schema).Scan(&hasSchema, &hasTables)
		if err == nil && !hasSchema {
			err = t.exec(ctx, "CREATE SCHEMA "+quoted(schema))
		}
		if err == nil && !hasTables {
			err = t.exec(ctx, fmt.Sprintf(createTablesSQL, t.name("feed"), t.name("records")))
		}

		if err != nil {
			return fmt.Errorf("making the tables: %w. Give a --schema that is new or empty, and a role that may create it or owns it", err)
		}

		return nil
	})
}

func (t *tables) name(relation string) string { return quoted(t.schema, relation) }

func (t *tables) exec(ctx context.Context, sql string, args ...any) error {
	_, err := t.conn.Exec(ctx, sql, args...)
	return err
}

// beginSQL starts each transaction. It makes the server abort the transaction of a hung feeder, so that another feeder can take
// its locks. It also forbids sequential scans, because the planner may assume that the table is empty while it grows within this
// transaction.
const beginSQL = `BEGIN ISOLATION LEVEL READ COMMITTED;
SET LOCAL idle_in_transaction_session_timeout = '5min'; SET LOCAL statement_timeout = 0; SET LOCAL enable_seqscan = off; SET LOCAL jit = off`

func (t *tables) transact(ctx context.Context, fn func() error) error {
	return pgx.BeginTxFunc(ctx, t.conn, pgx.TxOptions{BeginQuery: beginSQL}, func(pgx.Tx) error { return fn() })
}

// transactDDL is like transact, but lets only one feeder in at a time, even before the tables exist.
func (t *tables) transactDDL(ctx context.Context, fn func() error) error {
	return t.transact(ctx, func() error {
		if err := t.exec(ctx, "SELECT pg_advisory_xact_lock(hashtext('martinelli sqlfeed'), hashtext($1))", t.schema); err != nil {
			return err
		}
		return fn()
	})
}

// lock locks the row of the table "feed", so it waits for the update of another feeder. It returns the stored position, and the
// --kind with which the tables were filled.
func (t *tables) lock(ctx context.Context) (position string, kinds []string, err error) {
	err = t.exec(ctx, "INSERT INTO "+t.name("feed")+" (position) VALUES ('') ON CONFLICT DO NOTHING")
	if err == nil {
		err = t.conn.QueryRow(ctx, "SELECT position, kinds FROM "+t.name("feed")+" FOR UPDATE").Scan(&position, &kinds)
	}
	return position, kinds, err
}

func (t *tables) savePosition(ctx context.Context, b cluster.FeedBatch, kinds []string) error {
	return t.exec(ctx, "UPDATE "+t.name("feed")+" SET position = $1, as_of = $2, kinds = $3", b.Position, b.AsOf, kinds)
}

// clear deletes all records. It does not use TRUNCATE, so that reports see the old rows until the update commits.
func (t *tables) clear(ctx context.Context) error {
	return t.exec(ctx, "DELETE FROM "+t.name("records"))
}

// deletePartsSQL deletes the rows that some changes replace, by their columns kind, key and place (cluster.Change.Place). It is
// written so that PostgreSQL finds them through the index, regardless of the statistics, which know nothing about an uncommitted
// full copy of a kind.
const deletePartsSQL = `DELETE FROM %[1]s WHERE ctid = ANY (ARRAY(
	SELECT found.ctid FROM unnest($1::text[], $2::text[], $3::bigint[]) AS c (kind, key, place),
	LATERAL (SELECT ctid FROM %[1]s r WHERE (r.kind, r.key, r.place) = (c.kind, c.key, c.place) OFFSET 0) found))`

// apply deletes the kinds that a batch drops. Then it replaces the rows of each changed state, journal segment or set of
// reminders with those of its last change.
func (t *tables) apply(ctx context.Context, b cluster.FeedBatch) error {
	for _, kind := range b.Drop {
		if err := t.exec(ctx, "DELETE FROM "+t.name("records")+" WHERE kind = $1", shortKey(kind)); err != nil {
			return err
		}
	}

	type partID struct {
		kind, key string
		number    uint32
	}

	var kinds, keys []string
	var partNumbers []int64
	var rows [][]any
	seen := map[partID]bool{}
	for _, c := range slices.Backward(b.Changes) {
		p := partID{shortKey(c.Kind), shortKey(c.Key), c.Place}
		if seen[p] {
			continue
		}

		seen[p], kinds, keys, partNumbers = true, append(kinds, p.kind), append(keys, p.key), append(partNumbers, int64(p.number))
		field := c.Place
		longKey := storable(c.Key)

		if journal, ok := wire.JournalOf(c.Place); ok {
			field = journal
		}
		if len(longKey) <= maxKeyBytes {
			longKey = ""
		}

		for item, r := range c.Records {
			rows = append(rows, []any{
				p.kind, p.key, r.Is, orNull(storable(r.State)), orNull(r.Event), orNull(r.Version), orNull(storableJSON(r.Value)),
				orNull(storable(r.Problem)), orNull(longKey), field, c.Place, item,
			})
		}
	}

	if len(partNumbers) == 0 {
		return nil
	}
	if err := t.exec(ctx, fmt.Sprintf(deletePartsSQL, t.name("records")), kinds, keys, partNumbers); err != nil {
		return err
	}

	slices.Reverse(rows) // a full copy then fills the index in order
	return t.insert(ctx, rows)
}

// insert adds rows. If a user's index refuses the value of a row, the row is added without its value, and with the reason in its
// problem column. Otherwise anybody who may store a long text could stop the feed. insert finds such rows by bisection.
func (t *tables) insert(ctx context.Context, rows [][]any) error {
	if len(rows) == 0 {
		return nil
	}
	if err := t.exec(ctx, "SAVEPOINT batch"); err != nil {
		return err
	}

	_, err := t.conn.CopyFrom(ctx, pgx.Identifier{t.schema, "records"}, recordColumns, pgx.CopyFromRows(rows))
	if err == nil {
		return t.exec(ctx, "RELEASE batch")
	}

	pgErr := pgErrorOfClass(err, "22", "23", "54") // a failed cast, a violated unique index, or an index entry that is too large
	if pgErr == nil {
		return err
	}
	if err := t.exec(ctx, "ROLLBACK TO batch; RELEASE batch"); err != nil {
		return err
	}

	if half := len(rows) / 2; half > 0 {
		if err := t.insert(ctx, rows[:half]); err != nil {
			return err
		}
		return t.insert(ctx, rows[half:])
	}

	value := slices.Index(recordColumns, "value")
	problem := slices.Index(recordColumns, "problem")
	if rows[0][value] == nil {
		return fmt.Errorf("%s refuses a row of %s, also without its value: %w. Drop or change your index or constraint", t.name("records"), rows[0][0], err)
	}

	rows[0][value], rows[0][problem] = nil, fmt.Sprintf("PostgreSQL refuses the value: %.300s", pgErr.Message)
	t.refused++
	return t.insert(ctx, rows)
}

func orNull[T comparable](v T) any {
	if v == *new(T) {
		return nil
	}
	return v
}
