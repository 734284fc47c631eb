package commit

import (
	"encoding/binary"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// MarkView records a membership view (one numbered version of the membership) in the log of ledger 0. Silos use the last view
// that was recorded before a delta to decide which of them keep the delta. The recorded number only increases, so a delayed
// MarkView changes nothing. Its result is Done, and it requires [MarkFormat].
//
//pb:options append=body decode=decodeMarkView 1=Number
type MarkView struct {
	// Number is the number of the view.
	Number uint64
}

// MarkFormat is the first format with [MarkView].
const MarkFormat = formatV8

const tagMarkView = 22

func (MarkView) tag() protowire.Number { return tagMarkView }

// recordedViewKey returns the key of the record that holds the highest recorded view number. Backups omit that record, because a
// restored cluster has its own membership.
func recordedViewKey() StateKey {
	return StateKey{Grain: wire.NewID("martinelli.marks", ""), State: wire.PlaceState}
}

// recordedView returns the highest recorded view number, or 0.
func (r systemRecords) recordedView() uint64 {
	number, _ := binary.Uvarint(r.get(recordedViewKey()))
	return number
}

// recordView applies a MarkView.
func (r systemRecords) recordView(c MarkView) Result {
	if c.Number > r.recordedView() {
		r.put(recordedViewKey(), binary.AppendUvarint(nil, c.Number))
	}

	return Result{Code: Done}
}

// MarkedView returns the highest number of any [MarkView], or 0 if there has been none.
func (l *Ledger) MarkedView() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()

	return l.states.systemRecords().recordedView()
}
