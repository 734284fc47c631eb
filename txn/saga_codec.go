package txn

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The numbers of fields here are stored, or travel between builds. Never use one again.

func sagaRecordCodec() wire.Codec[sagaRecord] {
	return wire.Codec[sagaRecord]{Append: appendSagaRecord, Decode: decodeSagaRecord, Clone: cloneSagaRecord}
}

func appendSagaRecord(b []byte, v sagaRecord) []byte { return putSagaRecord(b, &v) }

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
	Name  string    `pb:"1"`      // of a signal; where a page begins
	Data  []byte    `pb:"2,copy"` // of the run, or the signal
	Which Selection `pb:"3"`
	Size  int       `pb:"4,max=math.MaxUint32"` // of a page
}

func appendSagaRequest(b []byte, v sagaRequest) []byte { return putSagaRequest(b, &v) }

// sagaReply is their result.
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
