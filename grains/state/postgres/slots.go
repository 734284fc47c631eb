package postgres

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/martinelli-go/martinelli/grains/state"
)

// This file fences fields that have no row, so that a cleared field leaves nothing in the table. One row per slot and kind stores
// the fencing token instead. An owner (an activation of a grain) raises that token before it relies on a missing row. A first
// save, whose field has no value yet, holds a shared lock on the slot's row until it commits. So either the new owner finds the
// value, or the save finds the new token. Each transaction locks the slot's row first.
//
// Release 0.2 does not check slots, and a suspended 0.2 process may wake at any time. It saves only grains that it has loaded as
// their owner, but that includes new segments of their journals. So a grain for which 0.2 has written a row is marked as legacy,
// and keeps the rows of all its fields.

const (
	// slotSuffix is appended to the kind in the row of a slot. The key of that row is the slot's number.
	slotSuffix = "\x00slot"

	// upsertSlotSQL is like upsertTokenSQL in postgres.go, but takes no lock if the row already has the owner's token.
	upsertSlotSQL = `
INSERT INTO martinelli_state AS s (kind, key, field, token) SELECT $1::bytea, $2::bytea, $3::bigint, $4::numeric
WHERE NOT EXISTS (SELECT FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = $3 AND token >= $4::numeric)
ON CONFLICT (kind, key, field) DO UPDATE SET token = excluded.token WHERE s.token < excluded.token`
	// raiseSQL is like upsertTokenSQL, but creates no row.
	raiseSQL = `
UPDATE martinelli_state SET token = $4::numeric WHERE kind = $1 AND key = $2 AND field = $3 AND token < $4::numeric`
	// holdsSlotSQL is the condition that the slot has no later owner than the caller (none with a greater token). It takes a
	// shared lock on the slot's row, which $5 and $6 identify.
	holdsSlotSQL = `EXISTS (SELECT FROM martinelli_state WHERE kind = $5 AND key = $6 AND field = 0 AND token <= $4::numeric FOR SHARE)`
	// saveFirstSQL stores the value $7 if the slot has no later owner, and the field has no row, or an empty row (one without a
	// value) that does not belong to a later owner.
	saveFirstSQL = `
INSERT INTO martinelli_state AS s (kind, key, field, token, value, version)
SELECT $1::bytea, $2::bytea, $3::bigint, $4::numeric, $7::bytea, CASE WHEN $7::bytea IS NULL THEN 0 ELSE nextval('martinelli_version') END
WHERE ` + holdsSlotSQL + `
ON CONFLICT (kind, key, field) DO UPDATE SET token = excluded.token, value = excluded.value, version = excluded.version
WHERE s.token <= excluded.token AND s.version = 0
RETURNING version`
	// markLegacySQL marks a grain as legacy, with a row of field -2, if release 0.2 has written one of its rows. The tokens of
	// 0.2 have no decimal places.
	markLegacySQL = `
INSERT INTO martinelli_state (kind, key, field, token) SELECT kind, key, -2, 0 FROM martinelli_state
WHERE kind = $1 AND key = $2 AND field = $3 AND token > 0 AND scale(token) = 0 ON CONFLICT DO NOTHING`
	// isLegacySQL is the condition that a grain is marked as legacy.
	isLegacySQL = `EXISTS (SELECT FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = -2)`
	// insertLegacySQL gives a field of a legacy grain an empty row, if it has none.
	insertLegacySQL = `
INSERT INTO martinelli_state (kind, key, field, token) SELECT $1::bytea, $2::bytea, $3::bigint, $4::numeric
WHERE ` + isLegacySQL + ` ON CONFLICT DO NOTHING`
	// deleteEmptySQL removes an empty row, unless it has a later owner or its grain is marked as legacy.
	deleteEmptySQL = `
DELETE FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = $3 AND token <= $4::numeric AND version = 0 AND NOT ` + isLegacySQL
	// shareSlotSQL takes the lock that deleteFullKeySQL needs.
	shareSlotSQL = `SELECT FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = $3 FOR SHARE`
	// deleteFullKeySQL removes the row that stores a long key (long_keys.go), if no field of the grain has a row any more.
	deleteFullKeySQL = `
DELETE FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = $3 AND ` + holdsSlotSQL + `
AND NOT EXISTS (SELECT FROM martinelli_state WHERE kind = $1 AND key = $2 AND field >= 0)`
)

func slotRowRef(kind string, slot int, token string) rowRef {
	return rowRef{[]byte(kind + slotSuffix), []byte(strconv.Itoa(slot)), 0, token}
}

// ensureSlotRow queues the statements that ensure that a slot has a row. They raise its token to the owner's only if Forget is set.
func ensureSlotRow(b *pgx.Batch, owner state.Owner, slot rowRef) {
	if !owner.Forget {
		slot.token = "0"
	}

	b.Queue(upsertSlotSQL, slot.args()...)
	if len(owner.Grain.Kind())+len(owner.Grain.Key()) > maxShortKeyBytes {
		b.Queue(shareSlotSQL, slot.kind, slot.key, slot.field)
	}
}

// deleteEmptyRow removes the row of a field if it has no value. The row that stores a long key is removed with the last row of its
// grain.
func deleteEmptyRow(b *pgx.Batch, ref, slot rowRef) {
	b.Queue(deleteEmptySQL, ref.args()...)
	if ref.isHashed() {
		ref.field = fullKeyField
		b.Queue(deleteFullKeySQL, ref.args(slot.kind, slot.key)...)
	}
}

// Fence implements state.Fencer. It only raises the tokens of rows that exist. In a slot without a row, each load has left rows
// of its fields, which List yields.
func (p provider) Fence(ctx context.Context, kind string, tokens map[int]uint64) error {
	const batchSize = 256 // first saves in these slots wait for the transaction
	for slots := range slices.Chunk(slices.Sorted(maps.Keys(tokens)), batchSize) {
		if err := p.transact(ctx, func(b *pgx.Batch) {
			for _, slot := range slots {
				b.Queue(raiseSQL, slotRowRef(kind, slot, formatToken(tokens[slot], p.epoch.Load())).args()...)
			}
		}); err != nil {
			return err
		}
	}

	return nil
}
