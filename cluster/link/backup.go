package link

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The messages of ServiceBackup. cluster.Operator.Backup sends the requests, and package cluster/silo/internal/backups
// answers them. A comment such as "of BackupPull" names the operation that uses a field.

// BackupRequest is what a backup asks of a silo, through ServiceBackup. All silos first hold the ledger where they are;
// then all go on to the position of the one that was the furthest, and capture what they have; then the ledger goes on.
//
//pb:options append=*Append decode=*DecodeBackupRequest order=1-4,6
type BackupRequest struct {
	Op     BackupOp `pb:"1,clamp=255"`
	Backup uint64   `pb:"2"` // the id of the backup
	// Position is where the silo is to capture what it has, of BackupCapture.
	Position uint64 `pb:"3"`
	// Part is what is pulled, of BackupPull, and Seq numbers the pulls of it from 1; the last can be made again.
	Part BackupPart `pb:"4,clamp=255"`
	Seq  uint64     `pb:"5"`
	// Leaders, of BackupCapture, are the addresses of the silos that hold ledgers 1 and up.
	Leaders []string `pb:"6,roomy"`
	// Outlined, of all pulls of a part, asks for outlines and only the Wanted sections of the last one: see backup.Sender.
	// It is the name of the part's file. Builds that know no outlines send everything.
	Outlined string `pb:"7"`
	Wanted   []byte `pb:"8"`
	// KnowsFiles, of BackupCapture, says that the caller will ask for the bytes of stored files.
	KnowsFiles bool `pb:"9"`
	// File, of BackupFile, is the name of such bytes.
	File string `pb:"10"`
}

// BackupOp is what a BackupRequest asks for.
type BackupOp uint8

// The operations.
const (
	BackupHold    BackupOp = iota + 1 // apply no more of the ledger, for a moment
	BackupCapture                     // go on to a position, capture everything there, and stay
	BackupGoOn                        // apply the ledger again, and say whether it has stayed until now
	BackupPull                        // the next bytes of a part
	BackupEnd                         // release all that was captured
	BackupPrepare                     // before the hold, at one silo: get the events of streams ready. Asked again until End
	BackupFile                        // as BackupPull, for the bytes of a stored file. Missing bytes come as none
)

// BackupPart is a part of what a silo has captured.
type BackupPart uint8

// The parts.
const (
	BackupLedger    BackupPart = iota + 1 // a snapshot of the ledger
	BackupVariables                       // records of package backup, in the order in which they are stored
	BackupOwed                            // records of what blocks did to variables, and some silo may lack
	BackupStreams                         // what the silos' own log of events keeps, from the silo that has prepared it
)

// BackupLedgerPart is a snapshot of one of several ledgers. Silos pull them from each other: BackupLedger is then all in one.
func BackupLedgerPart(number int) BackupPart { return BackupPart(32 + number) }

// BackupReply answers a BackupRequest.
//
//pb:options append=*Append order=1-5,7-9
type BackupReply struct {
	Status   AdminStatus `pb:"1,clamp=255"`
	Detail   string      `pb:"2"`
	Position uint64      `pb:"3"`        // of the ledger, of BackupHold
	Data     []byte      `pb:"4,always"` // of BackupPull
	End      bool        `pb:"5"`        // Data is the last of its part
	Stayed   bool        `pb:"6"`        // of BackupGoOn: nothing beyond the position was applied since the capture; builds that cannot tell say false
	// Of BackupHold: the Count of the cluster's view.Ledgers and, if there are several, those that the silo leads and holds.
	Ledgers int   `pb:"7,get=countOf"`
	Leads   []int `pb:"8,put=appendLeads,get=leadOf"` // each travels as its number plus 1
	// Archives, of BackupPrepare, says that the silo has a log of events which is part of backups.
	Archives bool `pb:"9"`
	// Outline, of a BackupPull that is Outlined, describes the bytes that come next.
	Outline []byte `pb:"10"`
	// Of BackupCapture: the cluster has stored files, and the silo's build has a store.
	Files  bool `pb:"11"`
	Stores bool `pb:"12"`
}

// DecodeBackupReply decodes a reply; its Data is part of b. The reply is never nil.
func DecodeBackupReply(b []byte) (*BackupReply, error) {
	r := &BackupReply{}
	return r, takeBackupReply(b, r)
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
