package wire

import (
	"context"
	"encoding/binary"
	"fmt"
)

// A provider changes one record at a time, and a journal (journal.go) has many: a snapshot, and segments of events. So
// DeleteJournal works in steps, and may be interrupted after each:
//
//  1. It saves a tombstone in place of the snapshot. From then on the journal loads as empty.
//  2. It removes the segments, the last one first, so that the remaining segments have no gap.
//  3. It removes the tombstone.
//
// Nothing is appended while the tombstone may be there: the next activation would not see those events. So each append calls
// resolveDeletion, which finishes steps 2 and 3, or overwrites a tombstone that is in doubt, which means that the response to its
// save was lost.
//
// The tombstone is a zero byte, with which no snapshot begins, and the number of segments in 4 bytes, big-endian.

// Deleter is an [Activation] that reports whether the cluster supports deleting stored state.
type Deleter interface {
	// MayDelete returns an ErrUnsupported while any silo runs a release that cannot delete.
	MayDelete() error
}

// deletionState tracks the progress of a journal's deletion.
type deletionState struct {
	tombstoned        bool   // the first record is the tombstone
	tombstoneInDoubt  bool   // the first record may be the tombstone, because the response to its save was lost
	remainingSegments uint32 // segments that may still be stored, if tombstoned
	deletions         uint32 // the number of deletions in this activation
}

// AppendDeletionMark appends the tombstone of a journal that has at most the given number of segments.
func AppendDeletionMark(b []byte, segments uint32) []byte {
	return binary.BigEndian.AppendUint32(append(b, 0), segments)
}

// readTombstone empties the journal if its first record is a tombstone.
func (l *journal[S, E]) readTombstone(record []byte) bool {
	l.tombstoned = len(record) == 5 && record[0] == 0
	if l.tombstoned {
		l.remainingSegments = min(binary.BigEndian.Uint32(record[1:]), maxSegments)
		l.reset()
	}

	return l.tombstoned
}

func (l *journal[S, E]) reset() {
	var zero S
	l.state, l.count, l.next, l.savedNext, l.legacy, l.tombstoneInDoubt = zero, 0, 0, 0, nil, false
	l.deletions++
	l.startSegment()
}

// DeleteJournal removes all records of a journal.
func DeleteJournal[S, E any](ctx context.Context, field interface{ log() *Log[S, E] }) error {
	l := field.log()
	if l.journal == nil {
		return ErrUnbound
	}

	activation := l.grain.activation
	if d, ok := activation.(Deleter); ok {
		if err := d.MayDelete(); err != nil {
			return fmt.Errorf("journal %s of %s: %w", l.name, l.grain.id, err)
		}
	}

	if !l.tombstoned && l.version == "" {
		// Each save is a compare-and-swap on the record's version, and a save whose response was lost may arrive much later. A
		// save of the tombstone that expects no record could then succeed after this deletion, and hide a new journal, because a
		// record can be absent again. A version never repeats. So an empty record is saved first, for the tombstone to replace.
		blank := &record{number: l.number, name: l.name, inDoubt: l.inDoubt, append: func(b []byte) []byte { return b }}
		err := activation.Save(ctx, blank, false)
		l.version, l.inDoubt = blank.version, blank.inDoubt

		if err != nil {
			return err
		}
	}

	if !l.tombstoned {
		oldVersion := l.version
		l.tombstoned, l.remainingSegments = true, l.next // with tombstoned set, the first record encodes as the tombstone
		if err := activation.Save(ctx, l.journal, false); err != nil {
			// The tombstone may have been stored despite the error: the response was lost, or the error occurred after the save.
			l.tombstoned, l.tombstoneInDoubt = false, l.tombstoneInDoubt || l.inDoubt || l.version != oldVersion
			return err
		}

		l.reset()
	}

	return l.resolveDeletion(ctx, activation)
}

// resolveDeletion runs before an append, and at the end of a deletion. If the tombstone is stored, it removes the segments and the
// tombstone. If the save of the tombstone is only in doubt, it overwrites the tombstone with the snapshot. After it has returned
// nil, no tombstone is stored.
func (l *journal[S, E]) resolveDeletion(ctx context.Context, activation Activation) error {
	if !l.tombstoned && !l.tombstoneInDoubt {
		return nil
	}

	for ; l.tombstoned && l.remainingSegments > 0; l.remainingSegments-- {
		s := &record{number: segmentNumber(l.number, l.remainingSegments-1), name: l.name, load: func([]byte) error { return nil }}

		// The segment is loaded only for its version, which the removal requires.
		err := activation.Restore(ctx, s)
		if err == nil && s.version != "" {
			err = activation.Save(ctx, s, true)
		}

		if err != nil {
			return err
		}
	}

	// This removes the tombstone, or else saves the snapshot.
	if err := activation.Save(ctx, l, l.tombstoned); err != nil {
		return err
	}

	l.tombstoned, l.tombstoneInDoubt = false, false
	return nil
}
