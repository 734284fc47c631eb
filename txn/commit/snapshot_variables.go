package commit

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file writes and reads the snapshot records of variables: the writer states (variables.go), the outbox (variables_outbox.go),
// and the recent deltas (variables_recent.go). The readers reject records that are out of order.

// capturedVariables is the variables part of a snapshot.
type capturedVariables struct {
	writerState capturedTable[wire.ID, []byte]
	logged      map[string]uint64 // see outbox
	unlogged    capturedOutbox
	recent      []capturedSegment
}

func (v *variables) capture() capturedVariables {
	return capturedVariables{v.writerState.capture(), maps.Clone(v.outbox.logged), v.outbox.capture(0), v.recent.capture()}
}

func (v *variables) release() { v.writerState.release() }

// write writes the records. rows must have been captured at the same moment. It is nil for a checkpoint, whose files contain the
// rows. A detached snapshot (a backup: see [Snapshot.Detach]) has no outbox.
func (s *capturedVariables) write(e *recordWriter, rows CapturedRows, detached bool) {
	writeAll(e, recWriterState, sortedByName(s.writerState.all, func(v wire.ID) wire.ID { return v }, compareID),
		func(b []byte, v wire.ID, writerState []byte) []byte {
			return appendDelta(b, Delta{Variable: v, Bytes: writerState})
		})

	if !detached {
		s.writeOutbox(e, rows)
	}

	for _, p := range s.recent {
		e.record(recSegment, (&deltaSegment{after: p.after}).body)
	}

	for _, p := range s.recent {
		for _, d := range p.log.from(pageOffset{}) {
			e.record(recRecentDelta, func(b []byte) []byte { return appendDelta(b, d) })
		}
	}
}

func (s *capturedVariables) writeOutbox(e *recordWriter, rows CapturedRows) {
	for _, silo := range slices.Sorted(maps.Keys(s.logged)) {
		e.record(recLogged, Logged{Silo: silo, Pos: s.logged[silo]}.body)
	}

	err := s.unlogged.each(rows, func(d Delta) error {
		e.record(recOutboxDelta, func(b []byte) []byte { return appendDelta(b, d) })
		return e.err
	})
	e.err = cmp.Or(e.err, err)
}

func appendDelta(b []byte, d Delta) []byte { return putDelta(b, &d) }

// forgetBootstrapSilos is called before a snapshot is read. The snapshot lists the silos that the outbox waits for, and bootstrap
// silos may have left since.
func (v *variables) forgetBootstrapSilos() { v.outbox = newOutbox(nil, v.faults, v.outbox.spill) }

// redrainOutbox is called after a snapshot is read. It makes Drain deliver the whole outbox, because this replica may have lost
// any part of it.
func (v *variables) redrainOutbox() {
	v.restored = v.outbox.spill.last
	v.undrained = slices.Clone(v.outbox.buffered)
}

func (v *variables) readWriterState(b []byte) error {
	d, err := decodeDelta(b)
	if err == nil {
		v.putWriterState(d.Variable, d.Bytes)
	}
	return err
}

// readLogged reads a silo that the outbox waits for, and returns its name. The name must sort after previous. The silo's position
// must be before the snapshot's position, and the record must consist of exactly the bytes that write would produce.
func (v *variables) readLogged(b []byte, previous string) (silo string, err error) {
	s, err := decodeLogged(b)
	if err != nil {
		return "", err
	}

	switch {
	case s.Silo <= previous, len(v.outbox.logged) >= maxSilos, s.Pos > 0 && s.Pos >= v.progress.pos, !bytes.Equal(s.body(nil), b):
		return "", fmt.Errorf("%w: silo %q", errMalformed, s.Silo)
	}

	v.outbox.addSilo(s.Silo, s.Pos)
	return s.Silo, nil
}

// readOutboxDelta reads a delta that some silo has not logged yet. So its position must be after the outbox's low watermark, the
// lowest position that any silo has reported.
func (v *variables) readOutboxDelta(b []byte) error {
	d, err := decodeDelta(b)
	if err != nil {
		return err
	}

	buffered := v.outbox.buffered
	switch {
	case d.Pos <= v.outbox.lowWatermark, d.Pos > v.progress.pos, len(buffered) > 0 && buffered[len(buffered)-1].Pos > d.Pos,
		!bytes.Equal(appendDelta(nil, d), b):
		return fmt.Errorf("%w: a delta of %v at %d", errMalformed, d.Variable, d.Pos)
	}

	v.outbox.add(d)
	return nil
}

// readSegment reads the start of a segment of the recent deltas. pos is the position of the snapshot.
func (p *recentDeltas) readSegment(b []byte, pos uint64) error {
	e := &deltaSegment{}
	err := consumeEra(b, e)
	if n := len(p.segments); err == nil && (n == maxSegments || e.after >= pos || n > 0 && p.segments[n-1].after >= e.after) {
		err = fmt.Errorf("%w: a segment of recent deltas after %d", errMalformed, e.after)
	}

	p.segments = append(p.segments, e)
	return err
}

// readDelta reads a recent delta, and adds it to the segment that covers its position, which is the last segment that begins
// before it. All segments are read first. Deltas come in log order, so the next segment must still be empty.
func (p *recentDeltas) readDelta(b []byte, pos uint64) error {
	d, err := decodeDelta(b)
	if err != nil {
		return err
	}

	i := len(p.segments) - 1
	for i >= 0 && p.segments[i].after >= d.Pos {
		i--
	}

	if i < 0 || d.Pos > pos || i+1 < len(p.segments) && len(p.segments[i+1].log) > 0 {
		return fmt.Errorf("%w: a past delta of %v at %d", errMalformed, d.Variable, d.Pos)
	}

	e := p.segments[i]
	if e.last > d.Pos {
		return fmt.Errorf("%w: a past delta of %v at %d", errMalformed, d.Variable, d.Pos)
	}

	e.add(d)
	return nil
}
