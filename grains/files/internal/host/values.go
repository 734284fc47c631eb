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

// This file reads and writes the records, notes, accounts and checksums in the ledger, inside Host.change. That runs a
// function as an atomic block, perhaps several times. All writes of notes go through setNote, which keeps the owner's
// account and the file's checksum in step with them.

// leastCharge is what a small file counts as. So a quota also bounds the number of records.
const leastCharge = 4 << 10

func chargeOf(size int64) int64 { return max(size, leastCharge) }

func hashOf(kind, text string) string {
	sum := sha256.Sum256([]byte(kind + "/" + text))
	return fmt.Sprintf("%x", sum[:16])
}

// accountOf returns the key of an owner's account in a store.
func accountOf(kind, owner string) string { return hashOf(kind, owner) }

// fileOf returns the File of a note. That is also the key of the file's checksum, which no owner's account has.
func fileOf(id wire.ID) string { return hashOf("notes of "+id.Kind(), id.Key()) }

// checksumTerm returns what the note of a name adds to the checksum of its file.
func checksumTerm(name string) int64 { return 1 + int64(xxh3.HashString(name)>>32) }

// values decodes the values of one try of a change. After an error all of them read as absent, and the try fails.
type values struct {
	seam.Values
	err error
}

func (h *Host) change(ctx context.Context, f func(*values) error) error {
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

// record returns one without a Name if there is no file.
func (v *values) record(id wire.ID) seam.Record {
	r, err := seam.DecodeRecord(v.get(id))
	v.err = cmp.Or(v.err, err)
	return r
}

// condition says whether a file may be replaced or deleted. Its record has no Name if there is no file. Nil allows all.
type condition func(seam.Record) bool

func onTag(allows seam.Condition) condition {
	return func(r seam.Record) bool { return allows == nil || allows(r.Name) }
}

// replaceable is record, with an error unless the condition holds.
func (v *values) replaceable(id wire.ID, allows condition) (seam.Record, error) {
	r := v.record(id)
	if allows != nil && !allows(r) {
		return r, fmt.Errorf("%s: %w. Look at it again", fileLabel(id), seam.ErrChanged)
	}
	return r, nil
}

// note returns one without a File if there is none.
func (v *values) note(name string) seam.Note {
	n, err := seam.DecodeNote(v.get(wire.NewID(seam.NotesKind, name)))
	v.err = cmp.Or(v.err, err)
	return n
}

// setNote deletes the note if n is zero. It adjusts the checksum and the account.
func (v *values) setNote(name string, n seam.Note) {
	old := v.note(name)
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

// charge adds to an account or a checksum. The empty key is that of files without a quota.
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

// release gives the bytes of a record a note, which takes over their charge. The caller replaces the record.
func (v *values) release(id wire.ID, r seam.Record) {
	n := seam.Note{File: fileOf(id), Released: true}
	if r.Counted {
		n.Account = accountOf(id.Kind(), r.Owner)
		n.Reserved = uint64(chargeOf(int64(r.Size)))
	}

	// This takes off the record's charge, and setNote adds the same for the note.
	v.charge(n.Account, -int64(n.Reserved))
	v.setNote(r.Name, n)
}
