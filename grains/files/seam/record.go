package seam

import (
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the formats of what the ledger stores for files: a Record for each file, and a Note for bytes that belong to
// no file. Package files/internal/host writes them, and its package comment says how. They are here because silos also read
// them, as for backups.

// State is the number of the state that holds a Record, and each other value of a Host.
const State = 1

// The kinds of notes and of the accounts of owners. Their keys and values have only hashes of keys and owners.
const NotesKind, AccountsKind = "martinelli.file-notes", "martinelli.file-quotas"

// IsKind says whether a kind has values of a Host. No silo hosts grains of such a kind.
func IsKind(kind string) bool {
	return kind == NotesKind || kind == AccountsKind || strings.HasPrefix(kind, Prefix)
}

// Record describes a file. grainc has the same fields in the schema of a store (codegen/internal/check/files.go).
//
//pb:options append=*Append decode=DecodeRecord
type Record struct {
	// Name is that of the bytes at the provider. Each upload has a new one, so it is also the file's tag.
	Name string `pb:"1"`
	Size uint64 `pb:"2"`
	// Sum is the XXH3 hash of the bytes, with 128 bits, in hex. It finds damage, and is no defence against an attacker.
	Sum   string    `pb:"3"`
	Type  string    `pb:"4"`
	Owner string    `pb:"5"`
	Time  time.Time `pb:"6"`
	// Counted says that the file counts towards the quota of Owner.
	Counted bool `pb:"7"`
}

// Note is the ledger's value for bytes that no Record names: not yet, or not any more. Its key is their name.
//
//pb:options append=*Append decode=DecodeNote
type Note struct {
	// File is a hash of the store and the key.
	File string `pb:"1"`
	// Released says that a Record has named the bytes. Otherwise they are those of an upload.
	Released bool `pb:"2"`
	// Reserved is how much of the quota with the key Account the bytes take, until they are removed.
	Account  string `pb:"3"`
	Reserved uint64 `pb:"4"`
	// Abandoned is when the upload was given up. It can no longer commit.
	Abandoned time.Time `pb:"5"`
}

// NewName returns a name for the bytes of a file.
func NewName(random [16]byte) string { return hex.EncodeToString(random[:]) }

// CheckName refuses all that NewName does not return. Names become paths, and a record may be forged or damaged.
func CheckName(name string) error {
	if _, err := wire.ParseBytesKey(name); err != nil {
		return fmt.Errorf("%.40q is no name of a file's bytes", name)
	}
	return nil
}

// IsRecord says whether a state of the ledger is a Record.
func IsRecord(id wire.ID, state uint32) bool {
	return state == State && strings.HasPrefix(id.Kind(), Prefix)
}
