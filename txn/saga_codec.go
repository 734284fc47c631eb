package txn

import (
	"bytes"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/internal/limiter"
)

// This file contains the messages of a run's grain, and the hand-written parts of their encoding. The functions put… and decode…
// are generated from the pb tags into format_gen.go. Field numbers are stored, or sent between builds, so never reuse one.

func sagaRecordCodec() wire.Codec[sagaRecord] {
	return wire.Codec[sagaRecord]{Append: appendStoredRun, Decode: decodeStoredRun, Clone: cloneSagaRecord}
}

// incompatibleRecordPrefix encodes the field Tries with an out-of-range value, which the decoder rejects.
const incompatibleRecordPrefix = "\x78\x80\x80\x80\x80\x10"

// appendStoredRun encodes a record for the ledger. A silo of release 0.4 would drop the rounds, the paused flag, the parent and
// the children of a run when it stores a signal, for example. The run would then repeat idempotency keys, be compensated, or wait
// forever. So such a record begins with bytes that make that release leave it untouched.
func appendStoredRun(b []byte, r sagaRecord) []byte {
	if r.Parent.Saga != "" || r.isUnfinished() && (r.Paused || len(r.Rounds) > 0 || r.Children.Saga != "") {
		b = append(b, incompatibleRecordPrefix...)
	}
	return putSagaRecord(b, &r)
}

func decodeStoredRun(b []byte) (sagaRecord, error) {
	return decodeSagaRecord(bytes.TrimPrefix(b, []byte(incompatibleRecordPrefix)))
}

func appendSagaRecord(b []byte, v sagaRecord) []byte { return putSagaRecord(b, &v) }

// appendSignals encodes sagaRecord.Signals as a repeated field, sorted by name. Each element reuses the message sagaRequest.
func appendSignals(b []byte, n protowire.Number, signals map[string][]byte) []byte {
	for _, name := range slices.Sorted(maps.Keys(signals)) {
		b = wire.AppendElement(b, n, sagaRequest{Name: name, Data: signals[name]}, appendSagaRequest)
	}
	return b
}

func (r *sagaRecord) readSignal(f wire.Field) error {
	signal, err := wire.DecodeMessage(f, decodeSagaRequest)
	r.setSignal(signal.Name, signal.Data)
	return err
}

// setSignal stores the encoded value of a signal in the record.
func (r *sagaRecord) setSignal(name string, value []byte) {
	if r.Signals == nil {
		r.Signals = map[string][]byte{}
	}
	r.Signals[name] = value
}

// sagaRequest holds the arguments of all methods of a run's grain.
//
//pb:options decode=decodeSagaRequest
//pb:message LimitRequest limiter.Request 1=Lead,zigzag 2=Lease,zigzag
//pb:message Permit limiter.Permit 1=Start 2=Expires
type sagaRequest struct {
	Name  string    `pb:"1"`      // the signal's name; for List, the cursor (RunPage.Next) of the previous page
	Data  []byte    `pb:"2,copy"` // the run's data, or the signal's value
	Which Selection `pb:"3"`
	Size  int       `pb:"4,max=math.MaxUint32"` // the page size, for List
	Round uint64    `pb:"5"`                    // the round of a loop that the signal is for

	// Collect is set by a child that can be collected while it waits for the reply to its report.
	Collect bool `pb:"15"`

	// Only silos send these fields, in the calls between parents, children and limiters. Name is then the key of the calling
	// grain.
	Parent sagaParent      `pb:"6,omitempty"`
	Limit  limiter.Request `pb:"7,omitempty"`
	Permit limiter.Permit  `pb:"8,omitempty"`
	Runs   []string        `pb:"9"`
}

func appendSagaRequest(b []byte, v sagaRequest) []byte { return putSagaRequest(b, &v) }

// sagaReply is the result of all methods of a run's grain. List sets Page, Total and Next. Status, Data and Wait set Run.
//
//pb:options decode=decodeSagaReply
type sagaReply struct {
	Run   sagaRecord   `pb:"1"`
	Page  []sagaRecord `pb:"2"`
	Total int          `pb:"3,max=math.MaxUint32"`
	Next  string       `pb:"4"`

	// Collected tells a child that its parent has taken its result.
	Collected bool `pb:"15"`

	// Only silos receive these fields.
	Waits  bool           `pb:"5"` // the called run was waiting for the caller; for UsesPermit, it still uses its permit
	Permit limiter.Permit `pb:"6,omitempty"`
	Runs   []string       `pb:"7"`
}

func appendSagaReply(b []byte, v sagaReply) []byte { return putSagaReply(b, &v) }

func appendSagaRow(b []byte, v sagaRow) []byte { return putSagaRow(b, &v) }
