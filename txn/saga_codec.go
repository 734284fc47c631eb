package txn

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The numbers of fields here are stored, or travel between builds. Never use one again.

func sagaRecordCodec() wire.Codec[sagaRecord] {
	return wire.Codec[sagaRecord]{Append: appendSagaRecord, Decode: decodeSagaRecord, Clone: cloneSagaRecord}
}

func appendSagaRecord(b []byte, r sagaRecord) []byte {
	b = wire.AppendUint(b, 1, r.Phase)
	b = wire.AppendString(b, 2, r.Nonce)
	b = wire.AppendUint(b, 3, r.Change)
	b = wire.AppendUint(b, 4, r.Version)
	b = wire.AppendUint(b, 5, r.Plan)
	b = wire.AppendString(b, 6, r.Step)
	b = wire.AppendBool(b, 7, r.Begun)
	for _, label := range r.Done {
		b = wire.AppendString(b, 8, label)
	}
	for _, label := range r.Undo {
		b = wire.AppendString(b, 9, label)
	}
	b = wire.AppendBool(b, 10, r.Firm)
	b = wire.AppendBool(b, 11, r.Past)
	b = wire.AppendBytes(b, 12, r.Data)
	for _, name := range slices.Sorted(maps.Keys(r.Signals)) {
		b = wire.AppendElement(b, 13, sagaRequest{Name: name, Data: r.Signals[name]}, appendSagaRequest)
	}
	b = r.Values.Append(b, 14)
	b = wire.AppendUint(b, 15, uint(r.Tries))
	b = wire.AppendUint(b, 16, uint(r.Spent))
	b = wire.AppendString(b, 17, r.Error)
	for i, t := range r.times() {
		b = wire.AppendTime(b, protowire.Number(18+i), *t)
	}
	b = wire.AppendInt(b, 24, r.Keep)
	b = wire.AppendUint(b, 25, r.Reason)
	b = wire.AppendString(b, 26, r.Failed)
	b = wire.AppendString(b, 27, r.Why)
	b = wire.AppendBytes(b, 28, r.Cause)
	b = wire.AppendString(b, 29, r.ID)
	return wire.AppendString(b, 30, r.Problem)
}

// times are the fields 18 to 23.
func (r *sagaRecord) times() [6]*time.Time {
	return [...]*time.Time{&r.Started, &r.Ended, &r.Due, &r.Again, &r.Until, &r.Deadline}
}

func decodeSagaRecord(b []byte) (r sagaRecord, err error) {
	err = wire.EachField(b, r.read)
	return r, err
}

func (r *sagaRecord) read(f wire.Field) (err error) {
	var text string
	switch f.Number {
	case 1:
		r.Phase, err = wire.DecodeUint[Phase](f)
	case 2:
		r.Nonce, err = f.String()
	case 3:
		r.Change, err = f.Uint()
	case 4:
		r.Version, err = wire.DecodeUint[uint32](f)
	case 5:
		r.Plan, err = f.Uint()
	case 6:
		r.Step, err = f.String()
	case 7:
		r.Begun, err = f.Bool()
	case 8:
		text, err = f.String()
		r.Done = append(r.Done, text)
	case 9:
		text, err = f.String()
		r.Undo = append(r.Undo, text)
	case 10:
		r.Firm, err = f.Bool()
	case 11:
		r.Past, err = f.Bool()
	case 12:
		r.Data, err = ownBytes(f)
	case 13:
		var signal sagaRequest
		signal, err = wire.DecodeMessage(f, decodeSagaRequest)
		r.signal(signal.Name, signal.Data)
	case 14:
		r.Values, err = wire.DecodeValues(f)
	case 15:
		r.Tries, err = decodeCount(f)
	case 16:
		r.Spent, err = decodeCount(f)
	case 17:
		r.Error, err = f.String()
	case 18, 19, 20, 21, 22, 23:
		*r.times()[f.Number-18], err = f.Time()
	case 24:
		var n int64
		n, err = f.Int()
		r.Keep = time.Duration(n)
	case 25:
		r.Reason, err = wire.DecodeUint[failureReason](f)
	case 26:
		r.Failed, err = f.String()
	case 27:
		r.Why, err = f.String()
	case 28:
		r.Cause, err = ownBytes(f)
	case 29:
		r.ID, err = f.String()
	case 30:
		r.Problem, err = f.String()
	}
	return err
}

func (r *sagaRecord) signal(name string, value []byte) {
	if r.Signals == nil {
		r.Signals = map[string][]byte{}
	}
	r.Signals[name] = value
}

func ownBytes(f wire.Field) ([]byte, error) {
	b, err := f.Bytes()
	return slices.Clone(b), err
}

func decodeCount(f wire.Field) (int, error) {
	n, err := wire.DecodeUint[uint32](f)
	return int(n), err
}

// sagaRequest is the arguments of all methods of a run's grain.
type sagaRequest struct {
	Name  string // of a signal; where a page begins
	Data  []byte // of the run, or the signal
	Which Selection
	Size  int // of a page
}

func appendSagaRequest(b []byte, q sagaRequest) []byte {
	b = wire.AppendBytes(wire.AppendString(b, 1, q.Name), 2, q.Data)
	return wire.AppendUint(wire.AppendUint(b, 3, q.Which), 4, uint(q.Size))
}

func decodeSagaRequest(b []byte) (q sagaRequest, err error) {
	err = wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			q.Name, err = f.String()
		case 2:
			q.Data, err = ownBytes(f)
		case 3:
			q.Which, err = wire.DecodeUint[Selection](f)
		case 4:
			q.Size, err = decodeCount(f)
		}
		return err
	})
	return q, err
}

// sagaReply is their result.
type sagaReply struct {
	Run   sagaRecord
	Page  []sagaRecord
	Total int
	Next  string
}

func appendSagaReply(b []byte, a sagaReply) []byte {
	b = wire.AppendElement(b, 1, a.Run, appendSagaRecord)
	for _, r := range a.Page {
		b = wire.AppendElement(b, 2, r, appendSagaRecord)
	}
	return wire.AppendString(wire.AppendUint(b, 3, uint(a.Total)), 4, a.Next)
}

func decodeSagaReply(b []byte) (a sagaReply, err error) {
	err = wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			a.Run, err = wire.DecodeMessage(f, decodeSagaRecord)
		case 2:
			var r sagaRecord
			r, err = wire.DecodeMessage(f, decodeSagaRecord)
			a.Page = append(a.Page, r)
		case 3:
			a.Total, err = decodeCount(f)
		case 4:
			a.Next, err = f.String()
		}
		return err
	})
	return a, err
}

func appendSagaRow(b []byte, r sagaRow) []byte {
	b = wire.AppendInt(wire.AppendUint(b, 1, r.In), 2, r.Order)
	return wire.AppendString(wire.AppendString(b, 3, r.ID), 4, r.Summary)
}

func decodeSagaRow(b []byte) (r sagaRow, err error) {
	err = wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			r.In, err = wire.DecodeUint[Selection](f)
		case 2:
			r.Order, err = f.Int()
		case 3:
			r.ID, err = f.String()
		case 4:
			r.Summary, err = f.String()
		}
		return err
	})
	return r, err
}
