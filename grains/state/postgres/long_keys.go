package postgres

import (
	"bytes"
	"context"
	"crypto/sha256"

	"github.com/jackc/pgx/v5"
)

// This file stores keys that are too long for the table's index, whose entries may have about 2,700 bytes after compression. The
// row of such a key has the key's hash instead, and its kind ends with longSuffix. An additional row under the same hash, with
// field -1, has the full key as its value, for List. Every key that fits is stored unchanged, because earlier releases look it up
// that way. Those releases refuse longer keys.

const (
	// maxShortKeyBytes is how many bytes of kind and key fit in the index without compression, with a safety margin.
	maxShortKeyBytes = 2000
	// longSuffix is appended to the kind of a row whose key is a hash.
	longSuffix = "\x00long"
	// fullKeyField is the field number of the row that stores the full key.
	fullKeyField int64 = -1

	existsSQL   = `SELECT FROM martinelli_state WHERE kind = $1 AND key = $2 AND field = $3`
	reserveSQL  = `INSERT INTO martinelli_state (kind, key, field, token, value) VALUES ($1, $2, $3, 0, $4) ON CONFLICT DO NOTHING`
	listLongSQL = `
SELECT key, field, (SELECT value FROM martinelli_state n WHERE n.kind = s.kind AND n.key = s.key AND n.field = -1)
FROM martinelli_state s WHERE kind = $1 AND (key, field) > ($2, $3) AND field >= 0 ORDER BY key, field LIMIT $4`
)

func (a rowRef) isHashed() bool { return bytes.HasSuffix(a.kind, []byte(longSuffix)) }

// locate returns the kind and the key of a field's row. For a long key it queries the server, and creates the row if there is
// none. An existing row stays where it is, even if the server later compresses differently.
func (p provider) locate(ctx context.Context, kind, key []byte, field int64) (_, _ []byte, err error) {
	if len(kind)+len(key) <= maxShortKeyBytes {
		return kind, key, nil
	}

	sum := sha256.Sum256(key)
	longKind := append(kind[:len(kind):len(kind)], longSuffix...)
	hash := sum[:]
	var plain, hashed bool
	err = p.transact(ctx, func(b *pgx.Batch) {
		b.Queue(existsSQL, kind, key, field).QueryRow(scan(&plain))
		b.Queue(existsSQL, longKind, hash, field).QueryRow(scan(&hashed))
	})

	if hashed {
		return longKind, hash, err
	}

	// Only the server knows whether the key fits after compression. So try to insert a row without a value, and use the hash if that
	// fails.
	if err == nil && !plain {
		err = p.transact(ctx, func(b *pgx.Batch) { b.Queue(reserveSQL, kind, key, field, nil) })
	}

	if !hasCode(err, codeTooLong) {
		return kind, key, err
	}

	return longKind, hash, p.transact(ctx, func(b *pgx.Batch) {
		b.Queue(reserveSQL, longKind, hash, fullKeyField, key)
		b.Queue(reserveSQL, longKind, hash, field, nil)
	})
}
