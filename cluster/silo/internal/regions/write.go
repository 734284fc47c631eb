package regions

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// The id of a write (variable.Once) is an idempotency key. It is committed together with the write, so two attempts never both
// take effect. The ids are spread by their hashes over id records, which are values in ledger 0 and unrelated to the
// region.Record. For each id, a record has eight bytes of the hash, and four bytes for the minute since 1970 in which the id
// expires. Both are big-endian. A write drops the expired ids of its record. All silos use the clock of the ledger's leader, so a
// silo with a wrong clock cannot expire ids early.

const (
	idsKind   = "martinelli.global-writes"
	idRecords = 1 << 14
	idBytes   = 12
	// maxIDsPerRecord bounds the ids of one record. All records together can handle a few thousand writes per second.
	maxIDsPerRecord = 2048
	// idTTL exceeds the time during which a write may be repeated, by more than the duration of requests and the skew of clocks.
	idTTL = wire.OnceTime + 15*time.Minute
)

var errManyIDs = fmt.Errorf("too many writes with a Once were made in the last hour. Try again with a new one: %w", wire.ErrOverloaded)

// Write implements variablehost.Region. It commits the operation, and its id (once) if there is one, in one entry. The record of ids
// is read from this silo's replica, which may lag, but the entry commits only if that version is current. Otherwise the error is
// ErrStale, and nothing has happened. Write then catches up, looks for the id again, and prepares the operation from scratch.
func (s *Regions) Write(ctx context.Context, once string, prepare func() (commit.Operation, error)) (pos uint64, _ error) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	for {
		var reads []commit.Read
		var writes []commit.Write
		if once != "" {
			now, err := txnhost.LeaderTime(ctx, s.Blocks)
			if err != nil {
				return 0, err
			}

			hash := xxh3.HashString128(once)
			key := commit.StateKey{Grain: wire.NewID(idsKind, strconv.FormatUint(hash.Hi%idRecords, 10)), State: wire.PlaceState}
			version, ids, _ := s.Ledger.Get(key)
			ids, exists := withID(ids, hash.Lo, now)
			if exists {
				return s.Ledger.Pos(), nil
			}
			if len(ids) > maxIDsPerRecord*idBytes {
				return 0, errManyIDs
			}

			reads = []commit.Read{{Key: key, Version: version}}
			writes = []commit.Write{{Key: key, Value: ids}}
		}

		op, err := prepare()
		if err == nil {
			err = s.Blocks.Operate(ctx, op, reads, writes)
		}

		if !errors.Is(err, txnhost.ErrStale) {
			// Decided returns a position of ledger 0 that includes everything that this silo has committed there.
			return s.Blocks.Decided(), err
		}
		if _, err := s.CatchUp(ctx); err != nil {
			return 0, err
		}
	}
}

// withID returns the record with the id added, and with the expired ids removed. If the record already contains the id, it only
// sets exists.
func withID(record []byte, hash uint64, now time.Time) (next []byte, exists bool) {
	minute := func(t time.Time) uint32 { return uint32(t.Unix() / 60) }
	added := binary.BigEndian.AppendUint64(nil, hash)
	for id := range slices.Chunk(record[:len(record)/idBytes*idBytes], idBytes) {
		if bytes.HasPrefix(id, added) {
			return nil, true
		}

		if binary.BigEndian.Uint32(id[len(added):]) >= minute(now) {
			next = append(next, id...)
		}
	}

	return binary.BigEndian.AppendUint32(append(next, added...), minute(now.Add(idTTL))), false
}
