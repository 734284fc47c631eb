package postgres

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strconv"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file sets up the table, and loads, saves and lists. Each field of a grain is one row, with a value, a version and its
// owner's fencing token. Load raises that token, and Save updates the row only if token and version still fit. Each sends
// its statements as one batch, in one transaction. If a Save changes no row, a second batch finds out why. The statements
// for fields without a row are in slots.go.

// Schema makes the table and the sequence. [New] runs it if its role may create tables. Otherwise run it as a role that
// may, and then, for the role shop:
//
//	GRANT SELECT, INSERT, UPDATE, DELETE ON martinelli_state TO shop;
//	GRANT USAGE ON martinelli_version TO shop;
//
// Each value and each slot has a row with its owner's token: that is what keeps an earlier owner from saving. Names are
// bytes, because keys may contain what no text of PostgreSQL may.
const Schema = `
CREATE SEQUENCE IF NOT EXISTS martinelli_version;
CREATE TABLE IF NOT EXISTS martinelli_state (
	kind    bytea   NOT NULL,
	key     bytea   NOT NULL,
	field   bigint  NOT NULL,
	token   numeric NOT NULL,
	version bigint  NOT NULL DEFAULT 0,
	value   bytea,
	PRIMARY KEY (kind, key, field)
)`

const (
	// mayCreate is NULL if no schema of the search path exists.
	mayCreate = `SELECT has_schema_privilege(current_schema(), 'CREATE') IS TRUE`
	// hidden finds the table that a new one would hide, and says whether another role has granted its use.
	hidden = `
SELECT nspname::text, current_schema()::text, NOT pg_has_role(relowner, 'USAGE') AND has_table_privilege(c.oid, 'INSERT')
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = to_regclass('martinelli_state') AND nspname <> current_schema()`
	// mayUse is NULL if the table or the sequence is missing.
	mayUse = `
SELECT has_table_privilege(t, 'SELECT') AND has_table_privilege(t, 'INSERT') AND has_table_privilege(t, 'UPDATE') AND has_sequence_privilege(s, 'USAGE, UPDATE'), quote_ident(current_user),
	has_table_privilege(t, 'DELETE') IS TRUE
FROM to_regclass('martinelli_state') t, to_regclass('martinelli_version') s`
	// own makes a row the owner's. Where it is already, nothing is written.
	own = `
INSERT INTO martinelli_state AS s (kind, key, field, token) VALUES ($1, $2, $3, $4::numeric)
ON CONFLICT (kind, key, field) DO UPDATE SET token = excluded.token WHERE s.token < excluded.token`
	// read returns whether the row has a later owner, the epoch of its token, its version and its value.
	read = `
SELECT floor(token) > $4::numeric, (token % 1 * 1e18)::bigint, version, value FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = $3`
	// save writes the value $6 if the row still has the version $5 and no greater token. Otherwise it returns no row.
	save = `
UPDATE martinelli_state SET token = $4::numeric, value = $6, version = CASE WHEN $6::bytea IS NULL THEN 0 ELSE nextval('martinelli_version') END
WHERE kind = $1 AND key = $2 AND field = $3 AND token <= $4::numeric AND version = $5
RETURNING version`
	list = `
SELECT key, field, NULL::bytea FROM martinelli_state WHERE kind = $1 AND (key, field) > ($2, $3) AND field >= 0 ORDER BY key, field LIMIT $4`
)

// New returns a provider that uses a pool's database. If its role may create tables, it makes those of [Schema] that are not
// there. It fails if they are missing or the role may not use them, and if a new table would hide one that was granted
// to the role. The provider is a [state.Fencer] and a [state.Pinger].
//
// The table martinelli_state and its sequence go into the first schema of the search_path. If the new table hides one
// that this role may not write, New logs a warning.
func New(ctx context.Context, pool *pgxpool.Pool) (state.Provider, error) {
	const mine = 0x6d617274696e // several silos may start at once
	var usable *bool
	var role string
	var deletes bool
	err := pgx.BeginTxFunc(ctx, pool, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) error {
		var creates bool
		_, err := tx.Exec(ctx, "SELECT pg_advisory_xact_lock($1)", unprepared, int64(mine))
		if err == nil {
			err = tx.QueryRow(ctx, mayCreate, unprepared).Scan(&creates)
		}
		if err == nil && creates {
			err = create(ctx, tx)
		}

		if err != nil {
			return err
		}

		return tx.QueryRow(ctx, mayUse, unprepared).Scan(&usable, &role, &deletes)
	})

	grant := fmt.Sprintf("GRANT SELECT, INSERT, UPDATE, DELETE ON martinelli_state TO %s; GRANT USAGE ON martinelli_version TO %[1]s", role)
	switch {
	case err != nil:
		return nil, fmt.Errorf("postgres: make the table martinelli_state: %w", err)
	case usable == nil:
		return nil, fmt.Errorf("postgres: the role %s does not find martinelli_state and martinelli_version in its search_path, "+
			"and may not create them. Run postgres.Schema as a role that may, and then: %s", role, grant)
	case !*usable:
		return nil, fmt.Errorf("postgres: the role %s may not use martinelli_state and martinelli_version. As their owner, run: %s", role, grant)
	case !deletes:
		slog.WarnContext(ctx, "postgres: the role may not delete, so the keys of cleared states stay in martinelli_state. "+
			"Run the statement as its owner, and restart the silos", "statement", grant)
	}

	return provider{pool: pool, deletes: deletes, strict: new(atomic.Bool), pooled: new(atomic.Bool), epoch: new(atomic.Int64)}, nil
}

// create makes what is missing in the first schema of the search path. A table in a later one may be another cluster's. If
// it was granted to this role, it may also be the one that this cluster has used until the role could create tables.
func create(ctx context.Context, tx pgx.Tx) error {
	var found, granted bool
	var later, first string
	switch err := scan(&found, &later, &first, &granted)(tx.QueryRow(ctx, hidden, unprepared)); {
	case err != nil:
		return err
	case granted:
		return fmt.Errorf("an empty one in the schema %s would hide the one in %s. If that has this cluster's states, "+
			"put %[2]s first in the search_path. Otherwise run postgres.Schema in %[1]s", first, later)
	case found:
		slog.WarnContext(ctx, "postgres: a new table martinelli_state hides another. If that has this cluster's states, "+
			"stop the silos and put its schema first in the search_path", "new", first, "hidden", later)
	}

	_, err := tx.Exec(ctx, Schema)
	return err
}

type provider struct {
	pool    *pgxpool.Pool
	deletes bool         // the role may DELETE
	strict  *atomic.Bool // the database's default isolation has failed a transaction
	pooled  *atomic.Bool // a prepared statement was lost, or was there already
	// epoch grows with each save that fails, because the request of that save may still reach the server. The table has the
	// epoch as the fraction of a token. So the next load fences such a save as it would fence an earlier owner.
	epoch *atomic.Int64
	// fresh is set, on the provider's copy, for one call that relies on a missing row. It forces READ COMMITTED: the
	// statements must see what has committed while they waited for the slot's row. A higher isolation would hide that
	// without a failure.
	fresh bool
}

// token is an owner's token in an epoch.
func token(owner uint64, epoch int64) string { return fmt.Sprintf("%d.%018d", owner, epoch) }

// reach raises the epoch to that of a row. Several silos use one token for the records that they share.
func (p provider) reach(epoch int64) {
	for now := p.epoch.Load(); now < epoch; now = p.epoch.Load() {
		p.epoch.CompareAndSwap(now, epoch)
	}
}

// transact runs statements as one transaction, in one round trip. The tokens order the owners of a row, so an isolation
// above READ COMMITTED adds nothing but serialization failures. After the first such failure, transact sets READ COMMITTED
// in each transaction, which costs two statements.
func (p provider) transact(ctx context.Context, queue func(*pgx.Batch)) error {
	var b pgx.Batch
	strict := p.fresh || p.strict.Load()
	if strict {
		b.Queue("BEGIN ISOLATION LEVEL READ COMMITTED")
	}

	queue(&b)
	if strict {
		b.Queue("COMMIT")
	}

	pooled := p.pooled.Load()
	switch err := p.send(ctx, &b, pooled); {
	case err == nil:
		return nil
	case !pooled && (hasCode(err, notPrepared) || hasCode(err, preparedTwice)): // nothing was changed
		p.pooled.Store(true)
		return p.transact(ctx, queue)
	case !strict && hasCode(err, notSerializable): // nothing was changed
		p.strict.Store(true)
		return p.transact(ctx, queue)
	default:
		return fmt.Errorf("postgres: %w", err)
	}
}

// Codes of the server's errors: serialization_failure and program_limit_exceeded.
const notSerializable, tooLong = "40001", "54000"

func hasCode(err error, code string) bool {
	refused, is := errors.AsType[*pgconn.PgError](err)
	return is && refused.Code == code
}

// scan reads the row of a statement, and notes whether there is one.
func scan(found *bool, into ...any) func(pgx.Row) error {
	return func(row pgx.Row) error {
		err := row.Scan(into...)
		*found = err == nil
		if errors.Is(err, pgx.ErrNoRows) {
			return nil
		}

		return err
	}
}

// stored is the result of the SQL statement read. fenced says that the row has a later owner's token.
type stored struct {
	found, fenced  bool
	epoch, version int64
	value          []byte
}

func (s *stored) read(b *pgx.Batch, at address) {
	b.Queue(read, at.with()...).QueryRow(scan(&s.found, &s.fenced, &s.epoch, &s.version, &s.value))
}

// address says where a row is, and who asks for it.
type address struct {
	kind, key []byte
	field     int64
	token     string
}

// with returns the arguments of a statement.
func (a address) with(more ...any) []any {
	return append([]any{a.kind, a.key, a.field, a.token}, more...)
}

func (p provider) at(ctx context.Context, by state.Owner, f state.Field, token string) (address, error) {
	kind, key, err := p.locate(ctx, []byte(by.Grain.Kind()), []byte(by.Grain.Key()), int64(f.Number))
	return address{kind, key, int64(f.Number), token}, err
}

// Load implements state.Provider. It fences earlier owners, and then reads, in one transaction. Without Forget, each field
// gets a row with the owner's token (own). With Forget, the slot's row gets the token, rows that exist are raised to it, and
// empty ones are removed. keep and makeKept exempt the grains that 2d1121a has written: see slots.go.
func (p provider) Load(ctx context.Context, by state.Owner, fields []state.Field) (_ []state.Record, err error) {
	if len(fields) == 0 {
		return nil, nil
	}

	by.Forget = by.Forget && p.deletes
	p.fresh = by.Forget
	slot := slotAt(by.Grain.Kind(), by.Slot, token(by.Token, p.epoch.Load()))
	claimed := stored{}
	addresses := make([]address, len(fields))
	rows := make([]stored, len(fields))

	for i, f := range fields {
		addresses[i], err = p.at(ctx, by, f, slot.token)
		if err != nil {
			return nil, err
		}
	}

	if err := p.transact(ctx, func(b *pgx.Batch) {
		if by.Forget {
			claimSlot(b, by, slot)
		}

		for _, at := range addresses {
			b.Queue(keep, at.kind, at.key, at.field)
		}

		for _, at := range addresses {
			if by.Forget {
				b.Queue(makeKept, at.with()...)
				b.Queue(raise, at.with()...)
				forgetEmpty(b, at, slot)
			} else {
				b.Queue(own, at.with()...)
			}
		}

		for i, at := range addresses { // after all rows are the owner's: nobody changes them any more
			rows[i].read(b, at)
		}

		if by.Forget { // last, because a later owner may have removed a row
			claimed.read(b, slot)
		}
	}); err != nil {
		return nil, err
	}

	all := make([]state.Record, len(fields))
	for i, row := range rows {
		switch {
		case !row.found && !claimed.found:
			return nil, fmt.Errorf("postgres: a row of %s was written and cannot be read. Check the triggers and policies of martinelli_state", by.Grain)
		case row.fenced || claimed.fenced:
			return nil, fmt.Errorf("postgres: %s has a later owner. If this goes on, another cluster has used the table martinelli_state: "+
				"give this one an empty database, or found it from a backup of the other (siloctl restore): %w", by.Grain, state.ErrFenced)
		case row.version > 0:
			all[i] = state.Record{Version: strconv.FormatInt(row.version, 10), Value: row.value}
		}
	}

	return all, nil
}

// Save implements state.Provider.
func (p provider) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	known := int64(0)
	if r.Version != "" {
		var err error
		known, err = strconv.ParseInt(r.Version, 10, 64)
		if err != nil {
			return "", state.ErrChanged
		}
	}

	epoch := p.epoch.Load()
	slot := slotAt(by.Grain.Kind(), by.Slot, token(by.Token, epoch))
	at, err := p.at(ctx, by, f, slot.token)
	if err != nil {
		return "", err
	}

	by.Forget = by.Forget && p.deletes
	p.fresh = by.Forget && r.Value == nil
	var saved bool
	var version int64
	err = p.transact(ctx, func(b *pgx.Batch) { queueSave(b, by, at, slot, known, r.Value).QueryRow(scan(&saved, &version)) })
	switch {
	case err != nil:
		p.epoch.Add(1)
		return "", err
	case saved && r.Value == nil:
		return "", nil
	case saved:
		return strconv.FormatInt(version, 10), nil
	}

	var row, claimed stored // they say why nothing was changed
	err = p.transact(ctx, func(b *pgx.Batch) {
		row.read(b, at)
		claimed.read(b, slot)
	})

	switch newest := max(row.epoch, claimed.epoch); {
	case err != nil:
		return "", err
	case row.fenced || claimed.fenced:
		return "", state.ErrFenced
	// Only the epoch was in the way: the row or its slot has this token with a later one. Save again in that epoch.
	case row.version == known && newest > epoch:
		p.reach(newest)
		return p.Save(ctx, by, f, r)
	}

	return "", state.ErrChanged
}

// queueSave adds the statements of a save, and returns the one that gives the new version. known is the version that the
// grain knows, 0 for a first save. The slot's row is needed where the field has no row before, or will have none afterwards.
func queueSave(b *pgx.Batch, by state.Owner, at, slot address, known int64, value []byte) (q *pgx.QueuedQuery) {
	forgets := by.Forget && value == nil
	if known == 0 || forgets {
		claimSlot(b, by, slot)
	}

	if known != 0 {
		q = b.Queue(save, at.with(known, value)...)
	} else {
		q = b.Queue(saveFirst, at.with(slot.kind, slot.key, value)...)
		if at.isHashed() {
			b.Queue(reserve, at.kind, at.key, nameField, []byte(by.Grain.Key())) // an earlier owner may have removed it meanwhile
		}
	}

	if forgets {
		forgetEmpty(b, at, slot)
	}

	return q
}

// Ping implements state.Pinger. It also fails if the table is gone, or may not be read.
func (p provider) Ping(ctx context.Context) error {
	return p.transact(ctx, func(b *pgx.Batch) { b.Queue("SELECT FROM martinelli_state LIMIT 0") })
}

// listPage is how many rows one query of List reads, and longPage how many of long keys. No connection is held between two.
const listPage, longPage = 2000, 50

// List implements state.Lister.
func (p provider) List(ctx context.Context, kind string) iter.Seq2[state.Entry, error] {
	type row struct {
		Key   []byte
		Field int64
		Long  []byte // the grain's key, if Key is its hash
	}

	return func(yield func(state.Entry, error) bool) {
		pages := func(query, under string, size int) bool {
			for last := (row{Key: []byte{}, Field: -1}); ; {
				var page []row
				if err := p.transact(ctx, func(b *pgx.Batch) {
					b.Queue(query, []byte(under), last.Key, last.Field, size).Query(func(rows pgx.Rows) (err error) {
						page, err = pgx.CollectRows(rows, pgx.RowToStructByPos[row])
						return err
					})
				}); err != nil {
					yield(state.Entry{}, err)
					return false
				}

				for _, r := range page {
					if r.Long != nil {
						r.Key = r.Long
					}

					if !yield(state.Entry{Grain: wire.NewID(kind, string(r.Key)), Field: uint32(r.Field)}, nil) {
						return false
					}
				}

				if len(page) < size {
					return true
				}

				last = row{Key: append([]byte{}, page[size-1].Key...), Field: page[size-1].Field} // nil would be NULL
			}
		}
		if pages(list, kind, listPage) {
			pages(listLong, kind+longSuffix, longPage)
		}
	}
}
