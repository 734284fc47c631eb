package postgres

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/martinelli-go/martinelli/grains/state"
)

// This file fences fields that have no row, so that a cleared field leaves nothing in the table. One row for each slot of a
// kind has the fencing token instead. An owner raises that token before it relies on a missing row. A first save holds a
// shared lock on the slot's row until it commits. So either the new owner finds the value, or the save finds the new token.
// Each transaction takes the slot's row first.
//
// The release 2d1121a checks no slot, and a suspended process of it may wake at any time. It saves only grains that it has
// loaded as their owner, but also new segments of their journals. So a grain of which that release has written a row keeps
// the rows of all its fields.

const (
	// slotSuffix follows the kind in the row of a slot, whose key is its number.
	slotSuffix = "\x00slot"

	// claim is like the statement own in postgres.go, but takes no lock if the row is the owner's already.
	claim = `
INSERT INTO martinelli_state AS s (kind, key, field, token) SELECT $1::bytea, $2::bytea, $3::bigint, $4::numeric
WHERE NOT EXISTS (SELECT FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = $3 AND token >= $4::numeric)
ON CONFLICT (kind, key, field) DO UPDATE SET token = excluded.token WHERE s.token < excluded.token`
	// raise is like own, but makes no row.
	raise = `
UPDATE martinelli_state SET token = $4::numeric WHERE kind = $1 AND key = $2 AND field = $3 AND token < $4::numeric`
	// holdsSlot is a condition. $5 and $6 name the slot.
	holdsSlot = `EXISTS (SELECT FROM martinelli_state WHERE kind = $5 AND key = $6 AND field = 0 AND token <= $4::numeric FOR SHARE)`
	// saveFirst stores the value $7 if the slot has no later owner, and the field has no row, or an empty one of no later
	// owner.
	saveFirst = `
INSERT INTO martinelli_state AS s (kind, key, field, token, value, version)
SELECT $1::bytea, $2::bytea, $3::bigint, $4::numeric, $7::bytea, CASE WHEN $7::bytea IS NULL THEN 0 ELSE nextval('martinelli_version') END
WHERE ` + holdsSlot + `
ON CONFLICT (kind, key, field) DO UPDATE SET token = excluded.token, value = excluded.value, version = excluded.version
WHERE s.token <= excluded.token AND s.version = 0
RETURNING version`
	// keep marks a grain with a row of the field -2, if 2d1121a has written a row: its tokens have no decimal places.
	keep = `
INSERT INTO martinelli_state (kind, key, field, token) SELECT kind, key, -2, 0 FROM martinelli_state
WHERE kind = $1 AND key = $2 AND field = $3 AND token > 0 AND scale(token) = 0 ON CONFLICT DO NOTHING`
	// isKept is the condition that a grain has that mark.
	isKept = `EXISTS (SELECT FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = -2)`
	// makeKept gives a field of a marked grain an empty row, if it has none.
	makeKept = `
INSERT INTO martinelli_state (kind, key, field, token) SELECT $1::bytea, $2::bytea, $3::bigint, $4::numeric
WHERE ` + isKept + ` ON CONFLICT DO NOTHING`
	// forget removes an empty row, unless it has a later owner or its grain is marked.
	forget = `
DELETE FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = $3 AND token <= $4::numeric AND version = 0 AND NOT ` + isKept
	// shareSlot takes the lock that forgetName needs.
	shareSlot = `SELECT FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = $3 FOR SHARE`
	// forgetName removes the row with a long key (long.go), if no field of the grain has a row any more.
	forgetName = `
DELETE FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = $3 AND ` + holdsSlot + `
AND NOT EXISTS (SELECT FROM martinelli_state WHERE kind = $1 AND key = $2 AND field >= 0)`
)

func slotAt(kind string, slot int, token string) address {
	return address{[]byte(kind + slotSuffix), []byte(strconv.Itoa(slot)), 0, token}
}

// claimSlot queues the statements that make sure that a slot has a row. Only with Forget do they raise its token to the
// owner's.
func claimSlot(b *pgx.Batch, by state.Owner, slot address) {
	if !by.Forget {
		slot.token = "0"
	}

	b.Queue(claim, slot.with()...)
	if len(by.Grain.Kind())+len(by.Grain.Key()) > shortName {
		b.Queue(shareSlot, slot.kind, slot.key, slot.field)
	}
}

// forgetEmpty removes the row of a field if that has no value. A long key goes with the last row of its grain.
func forgetEmpty(b *pgx.Batch, at, slot address) {
	b.Queue(forget, at.with()...)
	if at.isHashed() {
		at.field = nameField
		b.Queue(forgetName, at.with(slot.kind, slot.key)...)
	}
}

// Fence implements state.Fencer. It only raises rows that exist. In a slot without a row, each load has left rows of its
// fields, which List yields.
func (p provider) Fence(ctx context.Context, kind string, tokens map[int]uint64) error {
	const atOnce = 256 // first saves in these slots wait for the transaction
	for slots := range slices.Chunk(slices.Sorted(maps.Keys(tokens)), atOnce) {
		if err := p.transact(ctx, func(b *pgx.Batch) {
			for _, slot := range slots {
				b.Queue(raise, slotAt(kind, slot, token(tokens[slot], p.epoch.Load())).with()...)
			}
		}); err != nil {
			return err
		}
	}

	return nil
}
