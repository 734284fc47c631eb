package wire

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	text := StringCodec[string]()
	decodetest.Golden(t, "Told", Told.Append, DecodeTold)
	decodetest.Golden(t, "Reminders", ReminderCodec.Append, ReminderCodec.Decode)
	decodetest.Golden(t, "ReminderChange", appendReminderChange, decodeReminderChange)
	decodetest.Golden(t, "Redelivery", redeliver.Args.Append, redeliver.Args.Decode)
	decodetest.Golden(t, "Pull", func(p pull) []byte { return AppendBytes(p.append(nil), 5, p.args) }, decodePull)
	decodetest.Golden(t, "Batch", func(b batch[string]) []byte {
		b.encoded = appendItem(appendItem(nil, "a", nil, false, text, nil), "", ErrTooLarge, true, text, nil)
		return putBatch(nil, &b)
	}, func(b []byte) (batch[string], error) { return decodeBatch(b, text, nil) })

	decodetest.Golden(t, "OperatorError", func(e OperatorError) []byte { return e.Append(nil, 1)[2:] },
		func(b []byte) (*OperatorError, error) {
			return DecodeOperatorError(Field{Type: protowire.BytesType, bytes: b})
		})

	invalid := reminderErrors.Errors[0]
	decodetest.Golden(t, "Invalid", func(e *Invalid) []byte {
		b, _ := invalid.find(e)
		return b
	}, invalid.decode)

	decodetest.Golden(t, "Error", func(e *CallError, doubt *InDoubt, over *OverQuota, own *Invalid) []byte {
		e.Cause = errors.Join(doubt, over, own)
		return AppendError(nil, e, &reminderErrors)
	}, func(b []byte) any { return DecodeError(b, &reminderErrors) })

	decodetest.Golden(t, "Error/denial", func(what, why string) []byte {
		return AppendError(nil, &Denial{what, errors.New(why)}, nil)
	}, func(b []byte) string { return DenialReason(DecodeError(b, nil)) })
	transparent := &ErrorTable{Transparent: true}
	decodetest.Golden(t, "Error/marks", func(signature errorSignature, foreign foreignError, lack *crdt.NoRights, invalid *Invalid) []byte {
		sent := &receivedError{causes: []error{lack, invalid}, signatures: []errorSignature{signature}, foreign: []foreignError{foreign}}
		return AppendError(nil, sent, transparent)
	}, func(b []byte) any { return DecodeError(b, transparent) })

	decodetest.Golden(t, "Session", func(id ID, stamps []Stamp, v ViewStamp) []byte {
		return (&Session{variables: map[ID][]Stamp{id: stamps}, views: map[string]ViewStamp{"v": v}}).Append(nil)
	}, (*Session).Merge)

	decodetest.Golden(t, "Segment", func(from uint64, events []string) []byte {
		return (&segment[string]{codec: text, from: from, events: events}).encode(nil)
	}, func(s *segment[string], b []byte) error {
		s.codec = text
		return s.decode(b)
	})

	decodetest.Golden(t, "JournalSnapshot", func(state string, count uint64, next uint32) []byte {
		l := journal[string, string]{states: text, state: state, count: count, next: next, tail: &segment[string]{bytes: segmentBytes}}
		l.legacy = l.encode(nil)
		l.fingerprint = 7
		return l.encode(nil)
	}, func(l *journal[string, string], b []byte) error {
		l.states = text
		l.fingerprint = 7
		return l.decode(b)
	})
}
