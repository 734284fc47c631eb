package txn

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the messages of a run's grain, and the hand-written parts of their encoding. The functions put… and decode…
// are generated from the pb tags into format_gen.go. The numbers of fields are stored, or travel between builds. Never use
// one again.

func sagaRecordCodec() wire.Codec[sagaRecord] {
	return wire.Codec[sagaRecord]{Append: appendSagaRecord, Decode: decodeSagaRecord, Clone: cloneSagaRecord}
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
	r.signal(signal.Name, signal.Data)
	return err
}

// signal stores the encoded value of a signal in the record.
func (r *sagaRecord) signal(name string, value []byte) {
	if r.Signals == nil {
		r.Signals = map[string][]byte{}
	}
	r.Signals[name] = value
}

// sagaRequest is the arguments of all methods of a run's grain.
//
//pb:options decode=decodeSagaRequest
type sagaRequest struct {
	Name  string    `pb:"1"`      // of the signal; for List, the Next of the page before
	Data  []byte    `pb:"2,copy"` // of the run, or the signal
	Which Selection `pb:"3"`
	Size  int       `pb:"4,max=math.MaxUint32"` // of a page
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
}

func appendSagaReply(b []byte, v sagaReply) []byte { return putSagaReply(b, &v) }

func appendSagaRow(b []byte, v sagaRow) []byte { return putSagaRow(b, &v) }
