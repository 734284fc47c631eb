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

// This file sets up the table, and implements Load, Save and List. Each field of a grain is one row, with a value, a version and
// the fencing token of its owner, the activation that loads and saves it. Load raises that token, and Save updates the row only if
// the token and the version still match. Each sends its statements as one batch, in one transaction. If a Save changes no row, a
// second batch finds out why. The statements for fields without a row are in slots.go.

// Schema creates the table and the sequence. [New] runs it if its role may create tables. Otherwise run it as a role that may,
// and then grant these privileges, here to the role shop:
//
//	GRANT SELECT, INSERT, UPDATE, DELETE ON martinelli_state TO shop;
//	GRANT USAGE ON martinelli_version TO shop;
//
// Each value and each slot has a row with its owner's token, which prevents an earlier owner from saving. Names are stored as
// bytes, because keys may contain bytes that PostgreSQL's text type does not allow.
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
	// mayCreateSQL reports whether the role may create tables. The privilege is NULL if no schema of the search path exists.
	mayCreateSQL = `SELECT has_schema_privilege(current_schema(), 'CREATE') IS TRUE`
	// shadowedTableSQL finds a table martinelli_state in a later schema of the search path, which a new table would shadow, and
	// reports whether another role has granted its use.
	shadowedTableSQL = `
SELECT nspname::text, current_schema()::text, NOT pg_has_role(relowner, 'USAGE') AND has_table_privilege(c.oid, 'INSERT')
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = to_regclass('martinelli_state') AND nspname <> current_schema()`
	// mayUseSQL returns whether the role may use the table and the sequence (NULL if either is missing), the role's name, and
	// whether it may delete rows.
	mayUseSQL = `
SELECT has_table_privilege(t, 'SELECT') AND has_table_privilege(t, 'INSERT') AND has_table_privilege(t, 'UPDATE') AND has_sequence_privilege(s, 'USAGE, UPDATE'), quote_ident(current_user),
	has_table_privilege(t, 'DELETE') IS TRUE
FROM to_regclass('martinelli_state') t, to_regclass('martinelli_version') s`
	// upsertTokenSQL creates a row with the owner's token, or raises an existing row to it. It writes nothing if the row already
	// has that token.
	upsertTokenSQL = `
INSERT INTO martinelli_state AS s (kind, key, field, token) VALUES ($1, $2, $3, $4::numeric)
ON CONFLICT (kind, key, field) DO UPDATE SET token = excluded.token WHERE s.token < excluded.token`
	// readSQL returns whether the row belongs to a later owner than the caller (one with a greater token), the epoch of its token
	// (see provider.epoch), its version and its value.
	readSQL = `
SELECT floor(token) > $4::numeric, (token % 1 * 1e18)::bigint, version, value FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = $3`
	// saveSQL writes the value $6 if the row still has the version $5 and no greater token. Otherwise it returns no row.
	saveSQL = `
UPDATE martinelli_state SET token = $4::numeric, value = $6, version = CASE WHEN $6::bytea IS NULL THEN 0 ELSE nextval('martinelli_version') END
WHERE kind = $1 AND key = $2 AND field = $3 AND token <= $4::numeric AND version = $5
RETURNING version`
	listSQL = `
SELECT key, field, NULL::bytea FROM martinelli_state WHERE kind = $1 AND (key, field) > ($2, $3) AND field >= 0 ORDER BY key, field LIMIT $4`
)

// New returns a provider that uses a pool's database. If its role may create tables, it creates the objects of [Schema] that are
// missing. It fails if they are missing or the role may not use them, and if a new table would hide one that was granted to the
// role. The provider is a [state.Fencer] and a [state.Pinger].
//
// The table martinelli_state and its sequence go into the first schema of the search_path. If the new table hides one
// that this role may not write, New logs a warning.
func New(ctx context.Context, pool *pgxpool.Pool) (state.Provider, error) {
	const advisoryLockID = 0x6d617274696e // several silos may start at once
	var usable *bool
	var role string
	var canDelete bool
	err := pgx.BeginTxFunc(ctx, pool, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) error {
		var canCreate bool
		_, err := tx.Exec(ctx, "SELECT pg_advisory_xact_lock($1)", unprepared, int64(advisoryLockID))
		if err == nil {
			err = tx.QueryRow(ctx, mayCreateSQL, unprepared).Scan(&canCreate)
		}
		if err == nil && canCreate {
			err = create(ctx, tx)
		}

		if err != nil {
			return err
		}

		return tx.QueryRow(ctx, mayUseSQL, unprepared).Scan(&usable, &role, &canDelete)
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
	case !canDelete:
		slog.WarnContext(ctx, "postgres: the role may not delete, so the keys of cleared states stay in martinelli_state. "+
			"Run the statement as its owner, and restart the silos", "statement", grant)
	}

	return provider{pool: pool, canDelete: canDelete, forceReadCommitted: new(atomic.Bool), pooled: new(atomic.Bool), epoch: new(atomic.Int64)}, nil
}

// create creates the missing objects in the first schema of the search path. A table in a later schema may belong to another
// cluster. If it was granted to this role, it may also be the table that this cluster has used until the role could create
// tables.
func create(ctx context.Context, tx pgx.Tx) error {
	var found, granted bool
	var laterSchema, firstSchema string
	switch err := scan(&found, &laterSchema, &firstSchema, &granted)(tx.QueryRow(ctx, shadowedTableSQL, unprepared)); {
	case err != nil:
		return err
	case granted:
		return fmt.Errorf("an empty one in the schema %s would hide the one in %s. If that has this cluster's states, "+
			"put %[2]s first in the search_path. Otherwise run postgres.Schema in %[1]s", firstSchema, laterSchema)
	case found:
		slog.WarnContext(ctx, "postgres: a new table martinelli_state hides another. If that has this cluster's states, "+
			"stop the silos and put its schema first in the search_path", "new", firstSchema, "hidden", laterSchema)
	}

	_, err := tx.Exec(ctx, Schema)
	return err
}

type provider struct {
	pool               *pgxpool.Pool
	canDelete          bool         // the role may DELETE
	forceReadCommitted *atomic.Bool // a transaction has failed under the database's default isolation level
	pooled             *atomic.Bool // a prepared statement was missing or already existed, which indicates a pooler
	// epoch increases with each save that fails, because the request of that save may still reach the server. The table stores
	// the epoch as the fractional part of a token. So the next load fences such a save as it would fence an earlier owner.
	epoch *atomic.Int64
	// needsFreshReads is set, on a copy of the provider, for one call that relies on a missing row. It forces READ COMMITTED: the
	// statements must see what was committed while they waited for the slot's row. A higher isolation level would hide those
	// commits without failing.
	needsFreshReads bool
}

// formatToken returns an owner's token as a decimal number, with the epoch as its fractional part.
func formatToken(owner uint64, epoch int64) string { return fmt.Sprintf("%d.%018d", owner, epoch) }

// raiseEpoch raises the provider's epoch to the epoch of a row. Several silos use the same token for the records that they share.
func (p provider) raiseEpoch(epoch int64) {
	for current := p.epoch.Load(); current < epoch; current = p.epoch.Load() {
		p.epoch.CompareAndSwap(current, epoch)
	}
}

// transact runs statements as one transaction, in one round trip. The tokens order the owners of a row, so an isolation level
// above READ COMMITTED adds nothing but serialization failures. After the first such failure, transact sets READ COMMITTED in
// each transaction, which costs two statements.
func (p provider) transact(ctx context.Context, queue func(*pgx.Batch)) error {
	var b pgx.Batch
	readCommitted := p.needsFreshReads || p.forceReadCommitted.Load()
	if readCommitted {
		b.Queue("BEGIN ISOLATION LEVEL READ COMMITTED")
	}

	queue(&b)
	if readCommitted {
		b.Queue("COMMIT")
	}

	pooled := p.pooled.Load()
	switch err := p.send(ctx, &b, pooled); {
	case err == nil:
		return nil
	case !pooled && (hasCode(err, codeNotPrepared) || hasCode(err, codePreparedTwice)): // nothing was changed
		p.pooled.Store(true)
		return p.transact(ctx, queue)
	case !readCommitted && hasCode(err, codeNotSerializable): // nothing was changed
		p.forceReadCommitted.Store(true)
		return p.transact(ctx, queue)
	default:
		return fmt.Errorf("postgres: %w", err)
	}
}

// Server error codes: serialization_failure and program_limit_exceeded.
const codeNotSerializable, codeTooLong = "40001", "54000"

func hasCode(err error, code string) bool {
	pgErr, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pgErr.Code == code
}

// scan returns a callback that reads the result row of a statement, and sets found to whether there is one.
func scan(found *bool, dest ...any) func(pgx.Row) error {
	return func(row pgx.Row) error {
		err := row.Scan(dest...)
		*found = err == nil
		if errors.Is(err, pgx.ErrNoRows) {
			return nil
		}

		return err
	}
}

// storedRow is the result of readSQL. fenced reports whether the row has a later owner's token.
type storedRow struct {
	found, fenced  bool
	epoch, version int64
	value          []byte
}

func (s *storedRow) queueRead(b *pgx.Batch, ref rowRef) {
	b.Queue(readSQL, ref.args()...).QueryRow(scan(&s.found, &s.fenced, &s.epoch, &s.version, &s.value))
}

// rowRef identifies a row, and has the token of the owner that accesses it.
type rowRef struct {
	kind, key []byte
	field     int64
	token     string
}

// args returns the arguments of a statement: the kind, key, field and token as $1 to $4, followed by more.
func (a rowRef) args(more ...any) []any {
	return append([]any{a.kind, a.key, a.field, a.token}, more...)
}

func (p provider) rowRefOf(ctx context.Context, owner state.Owner, f state.Field, token string) (rowRef, error) {
	kind, key, err := p.locate(ctx, []byte(owner.Grain.Kind()), []byte(owner.Grain.Key()), int64(f.Number))
	return rowRef{kind, key, int64(f.Number), token}, err
}

// Load implements state.Provider. It fences earlier owners, and then reads, in one transaction. Without owner.Forget, each field
// gets a row with the owner's token (upsertTokenSQL). With Forget, the slot's row gets the token, existing rows are raised to it,
// and rows without a value are removed. markLegacySQL and insertLegacySQL exempt the grains that release 0.2 has written: see
// slots.go.
func (p provider) Load(ctx context.Context, owner state.Owner, fields []state.Field) (_ []state.Record, err error) {
	if len(fields) == 0 {
		return nil, nil
	}

	owner.Forget = owner.Forget && p.canDelete
	p.needsFreshReads = owner.Forget
	slot := slotRowRef(owner.Grain.Kind(), owner.Slot, formatToken(owner.Token, p.epoch.Load()))
	slotRow := storedRow{}
	refs := make([]rowRef, len(fields))
	rows := make([]storedRow, len(fields))

	for i, f := range fields {
		refs[i], err = p.rowRefOf(ctx, owner, f, slot.token)
		if err != nil {
			return nil, err
		}
	}

	if err := p.transact(ctx, func(b *pgx.Batch) {
		if owner.Forget {
			ensureSlotRow(b, owner, slot)
		}

		for _, ref := range refs {
			b.Queue(markLegacySQL, ref.kind, ref.key, ref.field)
		}

		for _, ref := range refs {
			if owner.Forget {
				b.Queue(insertLegacySQL, ref.args()...)
				b.Queue(raiseSQL, ref.args()...)
				deleteEmptyRow(b, ref, slot)
			} else {
				b.Queue(upsertTokenSQL, ref.args()...)
			}
		}

		for i, ref := range refs { // read after all rows have the owner's token, so that nobody changes them any more
			rows[i].queueRead(b, ref)
		}

		if owner.Forget { // last, because a later owner may have removed a row
			slotRow.queueRead(b, slot)
		}
	}); err != nil {
		return nil, err
	}

	records := make([]state.Record, len(fields))
	for i, row := range rows {
		switch {
		case !row.found && !slotRow.found:
			return nil, fmt.Errorf("postgres: a row of %s was written and cannot be read. Check the triggers and policies of martinelli_state", owner.Grain)
		case row.fenced || slotRow.fenced:
			return nil, fmt.Errorf("postgres: %s has a later owner. If this goes on, another cluster has used the table martinelli_state: "+
				"give this one an empty database, or bootstrap it from a backup of the other (siloctl restore): %w", owner.Grain, state.ErrFenced)
		case row.version > 0:
			records[i] = state.Record{Version: strconv.FormatInt(row.version, 10), Value: row.value}
		}
	}

	return records, nil
}

// Save implements state.Provider.
func (p provider) Save(ctx context.Context, owner state.Owner, f state.Field, r state.Record) (string, error) {
	expected := int64(0)
	if r.Version != "" {
		var err error
		expected, err = strconv.ParseInt(r.Version, 10, 64)
		if err != nil {
			return "", state.ErrChanged
		}
	}

	epoch := p.epoch.Load()
	slot := slotRowRef(owner.Grain.Kind(), owner.Slot, formatToken(owner.Token, epoch))
	ref, err := p.rowRefOf(ctx, owner, f, slot.token)
	if err != nil {
		return "", err
	}

	owner.Forget = owner.Forget && p.canDelete
	p.needsFreshReads = owner.Forget && r.Value == nil
	var saved bool
	var version int64
	err = p.transact(ctx, func(b *pgx.Batch) {
		queueSave(b, owner, ref, slot, expected, r.Value).QueryRow(scan(&saved, &version))
	})
	switch {
	case err != nil:
		p.epoch.Add(1)
		return "", err
	case saved && r.Value == nil:
		return "", nil
	case saved:
		return strconv.FormatInt(version, 10), nil
	}

	var row, slotRow storedRow // these rows explain why nothing was changed
	err = p.transact(ctx, func(b *pgx.Batch) {
		row.queueRead(b, ref)
		slotRow.queueRead(b, slot)
	})

	switch newest := max(row.epoch, slotRow.epoch); {
	case err != nil:
		return "", err
	case row.fenced || slotRow.fenced:
		return "", state.ErrFenced

	// Only the epoch prevented the save: the row or its slot has the same token with a later epoch. Save again in that epoch.
	case row.version == expected && newest > epoch:
		p.raiseEpoch(newest)
		return p.Save(ctx, owner, f, r)
	}

	return "", state.ErrChanged
}

// queueSave queues the statements of a save, and returns the statement that yields the new version. expected is the version that
// the grain knows, or 0 for a first save. The slot's row is needed if the field has no row before the save, or will have none
// afterwards.
func queueSave(b *pgx.Batch, owner state.Owner, ref, slot rowRef, expected int64, value []byte) (q *pgx.QueuedQuery) {
	deletesRow := owner.Forget && value == nil
	if expected == 0 || deletesRow {
		ensureSlotRow(b, owner, slot)
	}

	if expected != 0 {
		q = b.Queue(saveSQL, ref.args(expected, value)...)
	} else {
		q = b.Queue(saveFirstSQL, ref.args(slot.kind, slot.key, value)...)
		if ref.isHashed() {
			b.Queue(reserveSQL, ref.kind, ref.key, fullKeyField, []byte(owner.Grain.Key())) // an earlier owner may have removed it meanwhile
		}
	}

	if deletesRow {
		deleteEmptyRow(b, ref, slot)
	}

	return q
}

// Ping implements state.Pinger. It also fails if the table is gone, or may not be read.
func (p provider) Ping(ctx context.Context) error {
	return p.transact(ctx, func(b *pgx.Batch) { b.Queue("SELECT FROM martinelli_state LIMIT 0") })
}

// listPageSize is how many rows one query of List reads, and longPageSize is the same for long keys. No connection is held
// between two queries.
const listPageSize, longPageSize = 2000, 50

// List implements state.Lister.
func (p provider) List(ctx context.Context, kind string) iter.Seq2[state.Entry, error] {
	type row struct {
		Key   []byte
		Field int64
		Long  []byte // the grain's key, if Key is its hash
	}

	return func(yield func(state.Entry, error) bool) {
		yieldPages := func(query, storedKind string, size int) bool {
			for last := (row{Key: []byte{}, Field: -1}); ; {
				var page []row
				if err := p.transact(ctx, func(b *pgx.Batch) {
					b.Queue(query, []byte(storedKind), last.Key, last.Field, size).Query(func(rows pgx.Rows) (err error) {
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
		if yieldPages(listSQL, kind, listPageSize) {
			yieldPages(listLongSQL, kind+longSuffix, longPageSize)
		}
	}
}
