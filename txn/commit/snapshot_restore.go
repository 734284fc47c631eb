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

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Restore replaces all that the ledger holds by a snapshot; on an error it is as it was. All deltas
// that the snapshot still keeps are drained again.
func (l *Ledger) Restore(r io.Reader) error { return l.RestoreWith(r, l.config.emptyStore()) }

// RestoreWith is [Ledger.Restore] with a store that has the files of a checkpoint. The ledger closes it, also after an error.
func (l *Ledger) RestoreWith(r io.Reader, store Store) error {
	n := newLedger(l.config, store)
	defer n.Close()
	if err := cmp.Or(n.read(r), n.storeErr()); err != nil {
		return fmt.Errorf("commit: restore: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pos, l.hash, l.nextClient = n.pos, n.hash, n.nextClient
	l.clients, l.kept, l.remembered, l.states, l.own, l.kinds = n.clients, n.kept, n.remembered, n.states, n.own, n.kinds
	l.outbox, l.past, l.format, l.halted, l.fresh = n.outbox, n.past, n.format, nil, n.fresh
	l.devices, l.lists, l.store, n.store = n.devices, n.lists, n.store, l.store
	l.spans.replace(n.spans)
	l.generation++
	l.lastGroup, l.floors = l.pos, floors{all: l.pos}
	l.tellFeed(nil, true)
	l.tellWrites(nil)
	l.beginTrail()
	if l.watch != nil {
		l.watch(wire.ID{})
	}
	return nil
}

func (l *Ledger) read(r io.Reader) error {
	d := recordReader{r: bufio.NewReaderSize(r, 64<<10)}
	magic := make([]byte, len(snapshotMagic))
	if err := d.full(magic); err != nil {
		return err
	}
	end := uint64(recEnd)
	switch string(magic) {
	case snapshotMagic:
	case snapshotMagicPast:
		end, l.format = recPastEnd, formatV2
	case snapshotMagicOwners:
		end, l.format = recPastEnd, formatV3
	case snapshotMagicEdge:
		end, l.format = recEdgeEnd, formatV4
	case snapshotMagicSpans:
		end, l.format = recSpansEnd, formatV5
	case snapshotMagicTally:
		end, l.format = recTallyEnd, formatV7
	default:
		return fmt.Errorf("%w: it begins with %q", ErrSnapshot, magic)
	}
	l.outbox = newOutbox(nil) // founders may have left
	for last, silo := uint64(0), ""; ; {
		before := d.sum.Sum64()
		tag, body, err := d.record()
		if err != nil {
			return err
		}
		if tag < last || tag > end || (tag == recHead) != (last == 0) {
			return fmt.Errorf("%w: record %d after %d", ErrSnapshot, tag, last)
		}
		last = tag
		if tag == end {
			if sum, n := protowire.ConsumeFixed64(body); n != len(body) || sum != before {
				return fmt.Errorf("%w: its checksum does not match", ErrSnapshot)
			}
			return nil
		}
		if tag == recLogged {
			silo, err = l.readLogged(body, silo)
		} else {
			err = l.readRecord(tag, body)
		}
		if err != nil {
			return fmt.Errorf("%w: record %d: %w", ErrSnapshot, tag, err)
		}
	}
}

// SnapshotRecords returns a ledger in memory that has only the silos' records of a snapshot. It does not read on to the checksum.
func SnapshotRecords(r io.Reader) (*Ledger, error) {
	l := NewLedger(Config{})
	return l, eachStateRecord(r, func(s stateRecord) bool {
		if !OfApplication(s.State) {
			l.putState(s.StateKey, s.state)
		}
		return true
	})
}

// SnapshotStates calls each with the states of a snapshot, by kind and key, until that returns false. It keeps none of them, and
// does not read on to the checksum.
func SnapshotStates(r io.Reader, each func(Write) bool) error {
	return eachStateRecord(r, func(s stateRecord) bool { return each(Write{Key: s.StateKey, Value: s.value}) })
}

func eachStateRecord(r io.Reader, each func(stateRecord) bool) error {
	d, magic := recordReader{r: bufio.NewReaderSize(r, 64<<10)}, make([]byte, len(snapshotMagic))
	if err := d.full(magic); err != nil {
		return err
	}
	if !slices.Contains(slices.Collect(maps.Values(magics)), string(magic)) {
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
		if err := takeStateRecord(body, &s); err != nil {
			return fmt.Errorf("%w: a state: %w", ErrSnapshot, err)
		}
		if !each(s) {
			return nil
		}
	}
}

func (l *Ledger) readRecord(tag uint64, b []byte) error {
	switch tag {
	case recHead:
		head := Snapshot{nextClient: l.nextClient}
		err := takeHead(b, &head)
		l.pos, l.hash, l.nextClient = head.pos, head.hash, head.nextClient
		return err
	case recClient:
		return l.readClient(b)
	case recKept:
		return l.readKept(b)
	case recState:
		return l.readState(b)
	case recOwn:
		d, err := decodeDelta(b)
		if err != nil {
			return err
		}
		l.putOwn(d.Variable, d.Bytes)
		return nil
	case recOwed:
		return l.readOwed(b)
	case recEra:
		return l.readEra(b)
	case recPast:
		return l.readPast(b)
	case recTimes:
		return takeTimes(b, &l.devices.times)
	case recDevice:
		return l.devices.readDevice(b)
	case recReceipt:
		return l.devices.readReceipt(b)
	case recPrepared:
		return l.readPrepared(b)
	case recDecided:
		return l.readDecided(b)
	case recTally:
		return l.readTally(b)
	}
	return errMalformed
}

// readLogged reads a silo that is waited for, which comes after another by name, and returns its own.
func (l *Ledger) readLogged(b []byte, after string) (silo string, err error) {
	s, err := decodeLogged(b)
	if err != nil {
		return "", err
	}
	switch {
	case s.Silo <= after, len(l.outbox.logged) >= maxSilos, s.Pos > 0 && s.Pos >= l.pos, !bytes.Equal(s.body(nil), b):
		return "", fmt.Errorf("%w: silo %q", errMalformed, s.Silo)
	}
	l.outbox.enter(s.Silo, s.Pos)
	return s.Silo, nil
}

// readOwed reads a delta that some silo waits for.
func (l *Ledger) readOwed(b []byte) error {
	d, err := decodeDelta(b)
	if err != nil {
		return err
	}
	kept := l.outbox.kept
	switch {
	case d.Pos <= l.outbox.floor, d.Pos > l.pos, len(kept) > 0 && kept[len(kept)-1].Pos > d.Pos, !bytes.Equal(appendDelta(nil, d), b):
		return fmt.Errorf("%w: a delta of %v at %d", errMalformed, d.Variable, d.Pos)
	}
	l.outbox.add(d)
	l.fresh = append(l.fresh, d)
	return nil
}

func (l *Ledger) readEra(b []byte) error {
	e := &era{}
	err := takeEra(b, e)
	if n := len(l.past.eras); err == nil && (n == eras || e.after >= l.pos || n > 0 && l.past.eras[n-1].after >= e.after) {
		err = fmt.Errorf("%w: an era after %d", errMalformed, e.after)
	}
	l.past.eras = append(l.past.eras, e)
	return err
}

// readPast reads a delta of the era whose positions have its own.
func (l *Ledger) readPast(b []byte) error {
	d, err := decodeDelta(b)
	if err != nil {
		return err
	}
	i := len(l.past.eras) - 1
	for i >= 0 && l.past.eras[i].after >= d.Pos {
		i--
	}
	if i < 0 || d.Pos > l.pos || i+1 < len(l.past.eras) && len(l.past.eras[i+1].log) > 0 {
		return fmt.Errorf("%w: a past delta of %v at %d", errMalformed, d.Variable, d.Pos)
	}
	e := l.past.eras[i]
	if e.last > d.Pos {
		return fmt.Errorf("%w: a past delta of %v at %d", errMalformed, d.Variable, d.Pos)
	}
	e.add(d)
	return nil
}

func (l *Ledger) readClient(b []byte) error {
	r, err := decodeClient(b)
	num, c := r.number, r.client
	if err != nil {
		return err
	}
	if num == 0 || num >= l.nextClient || l.format < formatV3 && c.owner != (Owner{}) || c.highest > maxSeq || c.highest < c.horizon || c.highest-c.horizon > uint64(l.config.Window) {
		return fmt.Errorf("%w: client %d", errMalformed, num)
	}
	l.clients.put(num, c)
	l.remembered += clientCost
	return nil
}

func (l *Ledger) readKept(b []byte) error {
	r, err := decodeKept(b)
	if err != nil || r.part && l.format < formatV3 {
		return cmp.Or(err, errMalformed)
	}
	a, k := r.attempt, r.kept
	if k.hasReply {
		k.reply = keepReply(r.bytes)
	}
	c, ok := l.clients.get(a.ID.Client)
	if !ok || a.ID.Seq <= c.horizon || a.ID.Seq > c.highest {
		return fmt.Errorf("%w: a result of %v", errMalformed, a.ID)
	}
	k.n = a.N
	if _, twice := l.kept.get(a.ID); twice {
		return fmt.Errorf("%w: two results of %v", errMalformed, a.ID)
	}
	if c.records == 0 {
		c.lowest = a.ID.Seq // they come in order
	}
	c.lowest = min(c.lowest, a.ID.Seq)
	c.records++
	c.bytes += k.reply.len()
	l.remembered += outcomeCost + k.reply.len()
	l.clients.put(a.ID.Client, c)
	l.kept.put(a.ID, k)
	return nil
}

func (l *Ledger) readState(b []byte) error {
	var r stateRecord
	err := takeStateRecord(b, &r)
	l.putState(r.StateKey, r.state)
	return err
}

type recordReader struct {
	r   *bufio.Reader
	sum xxh3.Hasher
}

func (d *recordReader) full(b []byte) error {
	_, err := io.ReadFull(d.r, b)
	_, _ = d.sum.Write(b)
	return torn(err)
}

func torn(err error) error {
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
			return 0, torn(err)
		}
		if b = append(b, c); c < 0x80 || len(b) == 10 {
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

// record reads one; memory grows with what is there, not with what a length claims.
func (d *recordReader) record() (tag uint64, body []byte, err error) {
	if tag, err = d.varint(); err != nil {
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
		return tag, body, d.full(body)
	}
	var buf bytes.Buffer
	if _, err = io.CopyN(&buf, d.r, int64(size)); err != nil {
		return 0, nil, torn(err)
	}
	_, _ = d.sum.Write(buf.Bytes())
	return tag, buf.Bytes(), nil
}
