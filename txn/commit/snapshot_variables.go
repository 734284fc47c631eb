package commit

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file writes and reads the snapshot records of variables: the ledger's own parts, the outbox (outbox.go), and the
// recent deltas (past.go). The readers refuse records that are out of order.

// capturedVariables is what a snapshot has of variables.
type capturedVariables struct {
	own    view[wire.ID, []byte]
	logged map[string]uint64 // see outbox
	owed   capturedOutbox
	past   []capturedEra
}

func (v *variables) capture() capturedVariables {
	return capturedVariables{v.own.capture(), maps.Clone(v.outbox.logged), v.outbox.capture(0), v.past.capture()}
}

func (v *variables) release() { v.own.release() }

// write writes the records. rows are those of the same moment, and nil for a checkpoint, whose files have them. A detached
// snapshot has no outbox.
func (s *capturedVariables) write(e *recordWriter, rows CapturedRows, detached bool) {
	writeAll(e, recOwn, sortedByName(s.own.all, func(v wire.ID) wire.ID { return v }, compareID), func(b []byte, v wire.ID, own []byte) []byte {
		return appendDelta(b, Delta{Variable: v, Bytes: own})
	})

	if !detached {
		s.writeOutbox(e, rows)
	}

	for _, p := range s.past {
		e.record(recEra, (&era{after: p.after}).body)
	}

	for _, p := range s.past {
		for _, d := range p.log.from(pageOffset{}) {
			e.record(recPast, func(b []byte) []byte { return appendDelta(b, d) })
		}
	}
}

func (s *capturedVariables) writeOutbox(e *recordWriter, rows CapturedRows) {
	for _, silo := range slices.Sorted(maps.Keys(s.logged)) {
		e.record(recLogged, Logged{Silo: silo, Pos: s.logged[silo]}.body)
	}

	err := s.owed.each(rows, func(d Delta) error {
		e.record(recOwed, func(b []byte) []byte { return appendDelta(b, d) })
		return e.err
	})
	e.err = cmp.Or(e.err, err)
}

func appendDelta(b []byte, d Delta) []byte { return putDelta(b, &d) }

// forgetFounders comes before a snapshot is read. The snapshot says which silos are waited for, and founders may have left.
func (v *variables) forgetFounders() { v.outbox = newOutbox(nil, v.faults, v.outbox.spill) }

// redrainOutbox comes after a snapshot is read. It has Drain give the whole outbox, because this replica may have lost any of it.
func (v *variables) redrainOutbox() {
	v.restored = v.outbox.spill.last
	v.fresh = slices.Clone(v.outbox.kept)
}

func (v *variables) readOwn(b []byte) error {
	d, err := decodeDelta(b)
	if err == nil {
		v.putOwn(d.Variable, d.Bytes)
	}
	return err
}

// readLogged reads a silo that is waited for, and returns its name. That must sort after the name before it. Its position
// must be before that of the snapshot, and the record must have the very bytes that write would make.
func (v *variables) readLogged(b []byte, after string) (silo string, err error) {
	s, err := decodeLogged(b)
	if err != nil {
		return "", err
	}

	switch {
	case s.Silo <= after, len(v.outbox.logged) >= maxSilos, s.Pos > 0 && s.Pos >= v.progress.pos, !bytes.Equal(s.body(nil), b):
		return "", fmt.Errorf("%w: silo %q", errMalformed, s.Silo)
	}

	v.outbox.enter(s.Silo, s.Pos)
	return s.Silo, nil
}

// readOwed reads a delta that some silo has not logged yet. So its position must be after the outbox's floor, the least that
// a silo has reported.
func (v *variables) readOwed(b []byte) error {
	d, err := decodeDelta(b)
	if err != nil {
		return err
	}

	kept := v.outbox.kept
	switch {
	case d.Pos <= v.outbox.floor, d.Pos > v.progress.pos, len(kept) > 0 && kept[len(kept)-1].Pos > d.Pos, !bytes.Equal(appendDelta(nil, d), b):
		return fmt.Errorf("%w: a delta of %v at %d", errMalformed, d.Variable, d.Pos)
	}

	v.outbox.add(d)
	return nil
}

// readEra reads the start of an era, in the snapshot at a position.
func (p *past) readEra(b []byte, pos uint64) error {
	e := &era{}
	err := takeEra(b, e)
	if n := len(p.eras); err == nil && (n == maxEras || e.after >= pos || n > 0 && p.eras[n-1].after >= e.after) {
		err = fmt.Errorf("%w: an era after %d", errMalformed, e.after)
	}

	p.eras = append(p.eras, e)
	return err
}

// readDelta reads a delta, and adds it to the era that covers its position: the last one that begins before it. All eras are
// read first. Deltas come in the order of the log, so the next era must still be empty.
func (p *past) readDelta(b []byte, pos uint64) error {
	d, err := decodeDelta(b)
	if err != nil {
		return err
	}

	i := len(p.eras) - 1
	for i >= 0 && p.eras[i].after >= d.Pos {
		i--
	}

	if i < 0 || d.Pos > pos || i+1 < len(p.eras) && len(p.eras[i+1].log) > 0 {
		return fmt.Errorf("%w: a past delta of %v at %d", errMalformed, d.Variable, d.Pos)
	}

	e := p.eras[i]
	if e.last > d.Pos {
		return fmt.Errorf("%w: a past delta of %v at %d", errMalformed, d.Variable, d.Pos)
	}

	e.add(d)
	return nil
}
