package seam

import (
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file defines the formats that the ledger stores for files: a Record for each file, and a Note for bytes that belong to no
// file. Package files/internal/host writes them, as its package comment describes. They are defined here because silos also read
// them, for example for backups.

// State is the state number under which the ledger keeps a Record, or any other value that a Host stores. The ledger identifies
// each value by an ID and such a number.
const State = 1

// NotesKind and AccountsKind are the kinds of the cleanup markers ([Note]) and of the owners' quota accounts. Their keys and
// values contain only hashes of file keys and owners.
const NotesKind, AccountsKind = "martinelli.file-notes", "martinelli.file-quotas"

// IsKind reports whether a kind holds values that a Host stores. No silo hosts grains of such a kind.
func IsKind(kind string) bool {
	return kind == NotesKind || kind == AccountsKind || strings.HasPrefix(kind, Prefix)
}

// Record describes a file. grainc has the same fields in the schema of a store (codegen/internal/check/files.go).
//
//pb:options append=*Append decode=DecodeRecord
type Record struct {
	// Name is the name of the bytes at the provider. Each upload gets a new name, so it is also the file's tag.
	Name string `pb:"1"`
	Size uint64 `pb:"2"`
	// Sum is the 128-bit XXH3 hash of the bytes, in hex. It detects corruption, but does not protect against an attacker.
	Sum   string    `pb:"3"`
	Type  string    `pb:"4"`
	Owner string    `pb:"5"`
	Time  time.Time `pb:"6"`
	// Counted is true if the file counts towards the quota of Owner.
	Counted bool `pb:"7"`
}

// Note is a cleanup marker in the ledger for bytes that no Record refers to, either not yet or no longer. Its key is the name of the
// bytes.
//
//pb:options append=*Append decode=DecodeNote
type Note struct {
	// File is a hash of the store and the key.
	File string `pb:"1"`
	// Released is true if a Record used to refer to the bytes. Otherwise they belong to an upload.
	Released bool `pb:"2"`
	// Reserved is the number of bytes that are charged to the quota account with the key Account, until the bytes are removed.
	Account  string `pb:"3"`
	Reserved uint64 `pb:"4"`
	// Abandoned is when the upload was given up. It can no longer commit.
	Abandoned time.Time `pb:"5"`
}

// NewName returns a name for the bytes of a file.
func NewName(random [16]byte) string { return hex.EncodeToString(random[:]) }

// CheckName rejects any name that NewName cannot have returned. Names become paths, and a record may be forged or damaged.
func CheckName(name string) error {
	if _, err := wire.ParseBytesKey(name); err != nil {
		return fmt.Errorf("%.40q is not a valid name of a file's bytes", name)
	}
	return nil
}

// IsRecord reports whether a state of the ledger is a Record.
func IsRecord(id wire.ID, state uint32) bool {
	return state == State && strings.HasPrefix(id.Kind(), Prefix)
}
