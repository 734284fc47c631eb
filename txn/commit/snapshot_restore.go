package commit

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"
)

// This file reads the format of snapshot.go. A restore fills new parts without the ledger's lock, verifies the checksum, and
// only then swaps them in. SnapshotRecords and SnapshotStates read just the states of a snapshot.

// Restore replaces the entire contents of the ledger with a snapshot. After an error, the ledger is unchanged. All deltas in the
// snapshot's outbox are drained again.
func (l *Ledger) Restore(r io.Reader) error { return l.RestoreWith(r, l.config.emptyStore()) }

// RestoreWith is like [Ledger.Restore], with a store that contains the files of a checkpoint. The ledger takes ownership of the
// store and closes it, even after an error.
func (l *Ledger) RestoreWith(r io.Reader, store Store) error {
	next := l.newParts(store)
	if err := cmp.Or(next.read(r), next.states.err()); err != nil {
		next.states.close()
		return fmt.Errorf("commit: restore: %w", err)
	}

	l.replaceParts(next).states.close()
	return nil
}

// replaceParts installs the parts that were read from a snapshot, and returns the old ones.
func (l *Ledger) replaceParts(next parts) (old parts) {
	l.mu.Lock()
	defer l.mu.Unlock()

	old = l.parts
	l.parts = next
	l.generation++

	// A snapshot does not record when states were deleted, or when the last group was applied. Both are assumed to have happened
	// at its position. Listeners are notified that they have missed entries.
	l.decider.twoPhase.inheritWaiters(&old.decider.twoPhase)
	l.states.deletionWatermarks.restore(l.progress.pos)
	l.groups.noteApplied(l.progress.pos)
	l.notifyFeed(nil, true)
	l.watchers.notifyRestored(l.progress.point())
	l.notifyRegionWatchers()

	return old
}

// read fills empty parts from a snapshot. No ledger uses them yet, so it needs no lock.
func (p *parts) read(r io.Reader) error {
	d := recordReader{r: bufio.NewReaderSize(r, 64<<10)}
	magic := make([]byte, len(snapshotMagic))
	if err := d.readFull(magic); err != nil {
		return err
	}

	end := uint64(recEnd)
	format := p.progress.format
	switch string(magic) {
	case snapshotMagic:
	case snapshotMagicRecentDeltas:
		end = recRecentDeltasEnd
		format = formatV2
	case snapshotMagicOwners:
		end = recRecentDeltasEnd
		format = formatV3
	case snapshotMagicDevices:
		end = recDevicesEnd
		format = formatV4
	case snapshotMagicTwoPhase:
		end = recTwoPhaseEnd
		format = formatV5
	case snapshotMagicTally:
		end = recTallyEnd
		format = formatV7
	case snapshotMagicRegion:
		end = recRegionEnd
		format = RegionFormat
	default:
		return fmt.Errorf("%w: it begins with %q", ErrSnapshot, magic)
	}

	p.progress.setFormat(format)
	p.variables.forgetBootstrapSilos()

	for last, silo := uint64(0), ""; ; {
		checksum := d.sum.Sum64() // the checksum covers everything before the last record
		tag, body, err := d.record()
		if err != nil {
			return err
		}

		// Records come in the order of their numbers. The head comes first, and only once.
		if tag < last || tag > end || (tag == recHead) != (last == 0) {
			return fmt.Errorf("%w: record %d after %d", ErrSnapshot, tag, last)
		}

		last = tag
		if tag == end {
			if sum, n := protowire.ConsumeFixed64(body); n != len(body) || sum != checksum {
				return fmt.Errorf("%w: its checksum does not match", ErrSnapshot)
			}
			p.variables.redrainOutbox()
			return nil
		}

		if tag == recLogged {
			silo, err = p.variables.readLogged(body, silo)
		} else {
			err = p.readRecord(tag, body)
		}

		if err != nil {
			return fmt.Errorf("%w: record %d: %w", ErrSnapshot, tag, err)
		}
	}
}

// SnapshotRecords returns an in-memory ledger that contains only the system records of a snapshot. It stops reading before the
// checksum, and so does not verify it.
func SnapshotRecords(r io.Reader) (*Ledger, error) {
	l := NewLedger(Config{})
	return l, eachStateRecord(r, func(s stateRecord) bool {
		if !OfApplication(s.State) {
			l.states.put(s.StateKey, s.state)
		}
		return true
	})
}

// SnapshotStates calls each with the states of a snapshot, ordered by kind and key, until each returns false. It retains none of
// them. It stops reading before the checksum, and so does not verify it.
func SnapshotStates(r io.Reader, each func(Write) bool) error {
	return eachStateRecord(r, func(s stateRecord) bool { return each(Write{Key: s.StateKey, Value: s.value}) })
}

func eachStateRecord(r io.Reader, each func(stateRecord) bool) error {
	d := recordReader{r: bufio.NewReaderSize(r, 64<<10)}
	magic := make([]byte, len(snapshotMagic))
	if err := d.readFull(magic); err != nil {
		return err
	}
	if !slices.Contains(slices.Collect(maps.Values(magics)), string(magic)) && string(magic) != snapshotMagicRegion {
		return fmt.Errorf("%w: it begins with %q", ErrSnapshot, magic)
	}

	for {
		tag, body, err := d.record()
		if err != nil || tag > recState {
			return err
		}
		if tag < recState {
			continue
		}

		var s stateRecord
		if err := consumeStateRecord(body, &s); err != nil {
			return fmt.Errorf("%w: a state: %w", ErrSnapshot, err)
		}
		if !each(s) {
			return nil
		}
	}
}

// readRecord dispatches a record to the part that reads it.
func (p *parts) readRecord(tag uint64, b []byte) error {
	switch tag {
	case recHead:
		h := head{nextClient: p.outcomes.nextClient}
		err := consumeHead(b, &h)
		p.progress.restore(Point{h.pos, h.hash})
		p.outcomes.restoreNextClient(h.nextClient)
		return err
	case recClient:
		return p.outcomes.readClient(b)
	case recOutcome:
		return p.outcomes.readOutcome(b)
	case recState:
		return p.states.readState(b)
	case recWriterState:
		return p.variables.readWriterState(b)
	case recOutboxDelta:
		return p.variables.readOutboxDelta(b)
	case recSegment:
		return p.variables.recent.readSegment(b, p.progress.pos)
	case recRecentDelta:
		return p.variables.recent.readDelta(b, p.progress.pos)
	case recTimes:
		return p.devices.readTimes(b)
	case recDevice:
		return p.devices.readDevice(b)
	case recReceipt:
		return p.devices.readReceipt(b)
	case recPrepared:
		return p.decider.readPrepared(b)
	case recDecided:
		return p.decider.readDecided(b)
	case recTally:
		return p.decider.twoPhase.readTally(b)
	case recRegion:
		return p.regions.readRegion(b)
	case recRegionRow:
		return p.regions.readRow(b)
	}

	return errMalformed
}

func (s *states) readState(b []byte) error {
	var r stateRecord
	err := consumeStateRecord(b, &r)
	s.put(r.StateKey, r.state)
	return err
}

// recordReader reads the records of a snapshot, and hashes their bytes.
type recordReader struct {
	r   *bufio.Reader
	sum xxh3.Hasher
}

func (d *recordReader) readFull(b []byte) error {
	_, err := io.ReadFull(d.r, b)
	_, _ = d.sum.Write(b)
	return wrapEOF(err)
}

func wrapEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it ends too early", ErrSnapshot)
	}
	return err
}

func (d *recordReader) varint() (uint64, error) {
	var b []byte
	for {
		c, err := d.r.ReadByte()
		if err != nil {
			return 0, wrapEOF(err)
		}

		b = append(b, c)
		if c < 0x80 || len(b) == 10 {
			break
		}
	}

	_, _ = d.sum.Write(b)
	v, n := protowire.ConsumeVarint(b)
	if n < 0 {
		return 0, fmt.Errorf("%w: %w", ErrSnapshot, errMalformed)
	}

	return v, nil
}

// record reads the next record. Memory grows with the bytes that are actually read, not with the length that the record claims.
func (d *recordReader) record() (tag uint64, body []byte, err error) {
	tag, err = d.varint()
	if err != nil {
		return 0, nil, err
	}

	size, err := d.varint()
	if err != nil {
		return 0, nil, err
	}
	if size > maxRecord {
		return 0, nil, fmt.Errorf("%w: a record of %d bytes", ErrSnapshot, size)
	}

	if size <= 64<<10 {
		body = make([]byte, size)
		return tag, body, d.readFull(body)
	}

	var buf bytes.Buffer
	_, err = io.CopyN(&buf, d.r, int64(size))
	if err != nil {
		return 0, nil, wrapEOF(err)
	}

	_, _ = d.sum.Write(buf.Bytes())
	return tag, buf.Bytes(), nil
}
