package host

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file reads and writes the ledger's file records, cleanup markers, quota accounts and checksums, inside Host.transact. That
// method runs a function as a transaction, possibly several times. All writes of markers go through setMarker, which keeps the
// owner's account and the file's checksum consistent with them. A cleanup marker (seam.Note) stands for bytes that no record refers
// to. An account holds the number of bytes that an owner uses, and a file's checksum is a sum over its markers.

// minCharge is the minimum size that a file counts as, so that a quota also limits the number of records.
const minCharge = 4 << 10

func chargeOf(size int64) int64 { return max(size, minCharge) }

func hashOf(kind, text string) string {
	sum := sha256.Sum256([]byte(kind + "/" + text))
	return fmt.Sprintf("%x", sum[:16])
}

// accountOf returns the key of an owner's account in a store.
func accountOf(kind, owner string) string { return hashOf(kind, owner) }

// fileOf returns the value of Note.File for a file. It is also the key of the file's checksum, and never equals the key of an
// owner's account.
func fileOf(id wire.ID) string { return hashOf("notes of "+id.Kind(), id.Key()) }

// checksumTerm returns what the marker of an object adds to the checksum of its file.
func checksumTerm(name string) int64 { return 1 + int64(xxh3.HashString(name)>>32) }

// values decodes the ledger's values during one attempt of a transaction. After an error all values read as absent, and the
// attempt fails.
type values struct {
	seam.Values
	err error
}

func (h *Host) transact(ctx context.Context, f func(*values) error) error {
	return h.silo.Change(ctx, func(stored seam.Values) error {
		v := &values{Values: stored}
		err := f(v)
		return cmp.Or(v.err, err)
	})
}

func (v *values) get(id wire.ID) (value []byte) {
	if v.err == nil {
		value, v.err = v.Get(id)
	}
	return value
}

// record returns the record of a file. Its Name is empty if there is no file.
func (v *values) record(id wire.ID) seam.Record {
	r, err := seam.DecodeRecord(v.get(id))
	v.err = cmp.Or(v.err, err)
	return r
}

// condition reports whether a file may be replaced or deleted. The record has no Name if there is no file. A nil condition allows
// everything.
type condition func(seam.Record) bool

func tagCondition(allows seam.Condition) condition {
	return func(r seam.Record) bool { return allows == nil || allows(r.Name) }
}

// replaceable returns the record of a file, and an error if the condition does not hold for it.
func (v *values) replaceable(id wire.ID, allows condition) (seam.Record, error) {
	r := v.record(id)
	if allows != nil && !allows(r) {
		return r, fmt.Errorf("%s: %w. Check its current version", fileLabel(id), seam.ErrChanged)
	}
	return r, nil
}

// marker returns the marker of an object. Its File is empty if there is no marker.
func (v *values) marker(name string) seam.Note {
	n, err := seam.DecodeNote(v.get(wire.NewID(seam.NotesKind, name)))
	v.err = cmp.Or(v.err, err)
	return n
}

// setMarker stores a marker, or deletes it if n is zero. It adjusts the checksum and the account.
func (v *values) setMarker(name string, n seam.Note) {
	old := v.marker(name)
	v.charge(old.File, -checksumTerm(name))
	v.charge(n.File, checksumTerm(name))
	v.charge(old.Account, -int64(old.Reserved))
	v.charge(n.Account, int64(n.Reserved))
	v.Set(wire.NewID(seam.NotesKind, name), n.Append(nil))
}

// used returns the value of an account or a checksum.
func (v *values) used(account string) int64 {
	used, _ := binary.Varint(v.get(wire.NewID(seam.AccountsKind, account)))
	return used
}

// charge adds to an account or a checksum. It ignores the empty key, which files without a quota have.
func (v *values) charge(account string, bytes int64) {
	if account == "" || bytes == 0 {
		return
	}

	var value []byte
	if used := v.used(account) + bytes; used > 0 {
		value = binary.AppendVarint(nil, used)
	}

	v.Set(wire.NewID(seam.AccountsKind, account), value)
}

// release creates a marker for the bytes of a record, and moves their quota charge to the marker. The caller replaces the record.
func (v *values) release(id wire.ID, r seam.Record) {
	n := seam.Note{File: fileOf(id), Released: true}
	if r.Counted {
		n.Account = accountOf(id.Kind(), r.Owner)
		n.Reserved = uint64(chargeOf(int64(r.Size)))
	}

	// Subtract the record's charge. setMarker adds the same amount for the marker.
	v.charge(n.Account, -int64(n.Reserved))
	v.setMarker(r.Name, n)
}
