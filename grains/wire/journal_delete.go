package wire

import (
	"context"
	"encoding/binary"
	"fmt"
)

// A provider changes one record at a time, and a journal (journal.go) has many: a snapshot, and segments of events. So
// DeleteJournal works in steps, and may be cut off after each:
//
//  1. It saves a mark in place of the snapshot. From then on the journal loads as empty.
//  2. It removes the segments, the last one first, so that those which are left have no gap.
//  3. It removes the mark.
//
// Nothing is appended while the mark may be there: the next activation would not see those events. So each append calls
// settle, which finishes steps 2 and 3, or overwrites a mark that is only in doubt.
//
// The mark is a zero byte, with which no snapshot begins, and the number of segments in 4 bytes, big-endian.

// Deleter is an [Activation] that may be unable to delete.
type Deleter interface {
	// MayDelete returns an ErrUnsupported while a silo runs an older release.
	MayDelete() error
}

// deleting is how far the deletion of a journal has come.
type deleting struct {
	marked    bool   // the first record is the mark
	unsure    bool   // it may be, because the answer to its save was lost
	left      uint32 // segments that may still be stored, if marked
	deletions uint32 // in this activation
}

// AppendDeletionMark appends the mark of a journal that has at most so many segments.
func AppendDeletionMark(b []byte, segments uint32) []byte {
	return binary.BigEndian.AppendUint32(append(b, 0), segments)
}

// readMark empties the journal if its first record is a mark.
func (l *journal[S, E]) readMark(record []byte) bool {
	l.marked = len(record) == 5 && record[0] == 0
	if l.marked {
		l.left = min(binary.BigEndian.Uint32(record[1:]), maxSegments)
		l.empty()
	}

	return l.marked
}

func (l *journal[S, E]) empty() {
	var none S
	l.state, l.count, l.next, l.savedNext, l.plain, l.unsure = none, 0, 0, 0, nil, false
	l.deletions++
	l.grow()
}

// DeleteJournal removes all records of a journal.
func DeleteJournal[S, E any](ctx context.Context, field interface{ log() *Log[S, E] }) error {
	l := field.log()
	if l.journal == nil {
		return ErrUnbound
	}

	at := l.grain.activation
	if d, ok := at.(Deleter); ok {
		if err := d.MayDelete(); err != nil {
			return fmt.Errorf("journal %s of %s: %w", l.name, l.grain.id, err)
		}
	}

	if !l.marked && l.version == "" {
		// A save whose answer was lost may arrive much later. A mark that expects no record could then hit a new journal,
		// because a record can be absent again. A version never repeats. So an empty record is saved first, for the mark to replace.
		blank := &record{number: l.number, name: l.name, doubt: l.doubt, append: func(b []byte) []byte { return b }}
		err := at.Save(ctx, blank, false)
		l.version, l.doubt = blank.version, blank.doubt

		if err != nil {
			return err
		}
	}

	if !l.marked {
		before := l.version
		l.marked, l.left = true, l.next // with marked set, the first record encodes as the mark
		if err := at.Save(ctx, l.journal, false); err != nil {
			// The mark may be stored despite the error: the answer was lost, or the error has come after the save.
			l.marked, l.unsure = false, l.unsure || l.doubt || l.version != before
			return err
		}

		l.empty()
	}

	return l.settle(ctx, at)
}

// settle runs before an append, and at the end of a deletion. If the mark is stored, it removes the segments and the mark.
// If the save of the mark is only in doubt, it saves the snapshot over it. After it has returned nil, no mark is stored.
func (l *journal[S, E]) settle(ctx context.Context, at Activation) error {
	if !l.marked && !l.unsure {
		return nil
	}

	for ; l.marked && l.left > 0; l.left-- {
		s := &record{number: segmentNumber(l.number, l.left-1), name: l.name, load: func([]byte) error { return nil }}

		// The segment is loaded only for its version, which the removal requires.
		err := at.Restore(ctx, s)
		if err == nil && s.version != "" {
			err = at.Save(ctx, s, true)
		}

		if err != nil {
			return err
		}
	}

	// This removes the mark, or else saves the snapshot.
	if err := at.Save(ctx, l, l.marked); err != nil {
		return err
	}

	l.marked, l.unsure = false, false
	return nil
}
