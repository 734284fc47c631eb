package link

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// BackupRequest is what a backup asks of a silo, through ServiceBackup. All silos first hold the ledger where they are;
// then all go on to the position of the one that was the furthest, and capture what they have; then the ledger goes on.
type BackupRequest struct {
	Op     BackupOp
	Backup uint64 // names it
	// Position is where the silo is to capture what it has, of BackupCapture.
	Position uint64
	// Part is what is pulled, of BackupPull, and Seq numbers the pulls of it from 1; the last can be made again.
	Part BackupPart
	Seq  uint64
	// Leaders, of BackupCapture, are the addresses of the silos that hold ledgers 1 and up.
	Leaders []string
}

// BackupOp is what a BackupRequest asks for.
type BackupOp uint8

// The operations.
const (
	BackupHold    BackupOp = iota + 1 // apply no more of the ledger, for a moment
	BackupCapture                     // go on to a position, capture everything there, and stay
	BackupGoOn                        // apply the ledger again, and say whether it has stayed until now
	BackupPull                        // the next bytes of a part
	BackupEnd                         // give everything back
	BackupPrepare                     // before the hold, at one silo: get the events of streams ready. Asked again until End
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
type BackupReply struct {
	Status   AdminStatus
	Detail   string
	Position uint64 // of the ledger, of BackupHold
	Data     []byte // of BackupPull
	End      bool   // Data is the last of its part
	Stayed   bool   // of BackupGoOn: nothing beyond the position was applied since the capture; builds that cannot tell say false
	// Of BackupHold: the Count of the cluster's view.Ledgers and, if there are several, those that the silo leads and holds.
	Ledgers int
	Leads   []int
	// Archives, of BackupPrepare, says that the silo has a log of events which is part of backups.
	Archives bool
}

// Append appends the request's encoding to b.
func (r *BackupRequest) Append(b []byte) []byte {
	b = appendUint(b, 1, uint64(r.Op))
	b = appendUint(b, 2, r.Backup)
	b = appendUint(b, 3, r.Position)
	b = appendUint(b, 4, uint64(r.Part))
	for _, addr := range r.Leaders {
		b = appendBytes(b, 6, []byte(addr))
	}
	return appendUint(b, 5, r.Seq)
}

// DecodeBackupRequest decodes a request, from anybody. Fields of later builds are passed over.
func DecodeBackupRequest(b []byte) (*BackupRequest, error) {
	r := &BackupRequest{}
	return r, wire.EachField(b, func(f wire.Field) (err error) {
		var n uint64
		switch f.Number {
		case 1:
			n, err = f.Uint()
			r.Op = BackupOp(min(n, 255))
		case 2:
			r.Backup, err = f.Uint()
		case 3:
			r.Position, err = f.Uint()
		case 4:
			n, err = f.Uint()
			r.Part = BackupPart(min(n, 255))
		case 5:
			r.Seq, err = f.Uint()
		case 6:
			if r.Leaders, err = wire.Roomy(r.Leaders, b, f); err != nil {
				return err
			}
			var addr string
			addr, err = f.String()
			r.Leaders = append(r.Leaders, addr)
		}
		return err
	})
}

// Append appends the reply's encoding to b.
func (r *BackupReply) Append(b []byte) []byte {
	b = appendUint(b, 1, uint64(r.Status))
	b = appendText(b, 2, r.Detail)
	b = appendUint(b, 3, r.Position)
	b = appendBytes(b, 4, r.Data)
	b = appendUint(b, 5, protowire.EncodeBool(r.End))
	b = appendUint(b, 7, uint64(r.Ledgers))
	for _, number := range r.Leads {
		b = appendUint(b, 8, uint64(number)+1) // zero would be left out
	}
	b = appendUint(b, 9, protowire.EncodeBool(r.Archives))
	return appendUint(b, 6, protowire.EncodeBool(r.Stayed))
}

// DecodeBackupReply decodes a reply; its Data is part of b. Fields of later builds are passed over.
func DecodeBackupReply(b []byte) (*BackupReply, error) {
	r := &BackupReply{}
	return r, wire.EachField(b, func(f wire.Field) (err error) {
		var n uint64
		switch f.Number {
		case 1:
			n, err = f.Uint()
			r.Status = AdminStatus(min(n, 255))
		case 2:
			r.Detail, err = f.String()
		case 3:
			r.Position, err = f.Uint()
		case 4:
			r.Data, err = f.Bytes()
		case 5:
			r.End, err = f.Bool()
		case 6:
			r.Stayed, err = f.Bool()
		case 7:
			r.Ledgers, err = countOf(f)
		case 8:
			var number int
			number, err = countOf(f)
			r.Leads = append(r.Leads, number-1)
		case 9:
			r.Archives, err = f.Bool()
		}
		return err
	})
}
