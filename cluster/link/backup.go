package link

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The messages of ServiceBackup. cluster.Operator.Backup sends the requests, and package cluster/silo/internal/backups answers
// them. A comment such as "for BackupPull" names the operation that uses a field.

// BackupRequest is a backup's request to a silo, through ServiceBackup. All silos first pause applying the ledger at their
// current position. Then they all advance to the furthest of those positions, and capture their data. Then they resume applying
// the ledger.
//
//pb:options append=*Append decode=*DecodeBackupRequest order=1-4,6
type BackupRequest struct {
	Op     BackupOp `pb:"1,clamp=255"`
	Backup uint64   `pb:"2"` // the id of the backup
	// Position, for BackupCapture, is the ledger position at which the silo must capture its data.
	Position uint64 `pb:"3"`
	// Part, for BackupPull, is the part to pull. Seq numbers the pulls of that part from 1. The last pull can be repeated.
	Part BackupPart `pb:"4,clamp=255"`
	Seq  uint64     `pb:"5"`
	// Leaders, for BackupCapture, are the addresses of the silos that lead ledgers 1 and up, and have paused them for BackupHold.
	Leaders []string `pb:"6,bounded"`
	// Outlined is set in all pulls of a part of an incremental backup, and is the name of the part's file. It asks for an outline
	// of the next bytes, which lists the sizes and hashes of their sections. Only the sections of the previous outline that
	// Wanted selects are sent: see backup.Sender. Builds that do not support outlines send everything.
	Outlined string `pb:"7"`
	Wanted   []byte `pb:"8"`
	// KnowsFiles, for BackupCapture, reports whether the caller will ask for the contents of stored files.
	KnowsFiles bool `pb:"9"`
	// File, for BackupFile, is the name under which a file's contents are stored.
	File string `pb:"10"`
}

// BackupOp is what a BackupRequest asks for.
type BackupOp uint8

// The operations.
const (
	BackupHold    BackupOp = iota + 1 // briefly pause applying the ledger
	BackupCapture                     // advance to a position, capture everything there, and stay paused
	BackupGoOn                        // resume applying the ledger, and report whether it has stayed paused until now
	BackupPull                        // the next bytes of a part
	BackupEnd                         // release all that was captured
	BackupPrepare                     // before BackupHold, at one silo: prepare the events of streams. Repeated until the reply has End
	BackupFile                        // like BackupPull, for the contents of a stored file. Missing contents are returned as empty
)

// BackupPart is a part of what a silo has captured.
type BackupPart uint8

// The parts.
const (
	BackupLedger    BackupPart = iota + 1 // a snapshot of the ledger
	BackupVariables                       // records of package backup, in the order in which they are stored
	BackupOwed                            // records of the changes that transactions made to variables, and that some silo may lack
	BackupStreams                         // the contents of the silos' own event log, from the silo that has prepared it
)

// BackupLedgerPart returns the part for a snapshot of one of several ledgers. Silos pull these parts from each other, and
// BackupLedger then combines all of them.
func BackupLedgerPart(number int) BackupPart { return BackupPart(32 + number) }

// BackupReply answers a BackupRequest.
//
//pb:options append=*Append order=1-5,7-9
type BackupReply struct {
	Status   AdminStatus `pb:"1,clamp=255"`
	Detail   string      `pb:"2"`
	Position uint64      `pb:"3"`        // for BackupHold: the position of the ledger
	Data     []byte      `pb:"4,always"` // for BackupPull
	End      bool        `pb:"5"`        // Data is the last of its part
	Stayed   bool        `pb:"6"`        // for BackupGoOn: nothing beyond the position was applied since the capture; builds that cannot tell report false
	// For BackupHold: the Count of the cluster's view.Ledgers and, if there are several, the ledgers that the silo leads and has
	// paused.
	Ledgers int   `pb:"7,get=countOf"`
	Leads   []int `pb:"8,put=appendLeads,get=leadOf"` // each travels as its number plus 1
	// Archives, for BackupPrepare, reports whether the silo has a log of events which is part of backups.
	Archives bool `pb:"9"`
	// Outline, for a BackupPull that is Outlined, describes the bytes that come next.
	Outline []byte `pb:"10"`
	// For BackupCapture: whether the cluster has stored files, and whether the silo's build has a file store.
	Files  bool `pb:"11"`
	Stores bool `pb:"12"`
}

// DecodeBackupReply decodes a reply; its Data is part of b. The reply is never nil.
func DecodeBackupReply(b []byte) (*BackupReply, error) {
	r := &BackupReply{}
	return r, consumeBackupReply(b, r)
}

func appendLeads(b []byte, n protowire.Number, leads []int) []byte {
	for _, number := range leads {
		b = wire.AppendUint(b, n, uint64(number)+1) // zero would be left out
	}
	return b
}

func leadOf(f wire.Field) (int, error) {
	number, err := countOf(f)
	return number - 1, err
}
