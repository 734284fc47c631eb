package mirror

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/mirror/exchange"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A device stores its copies through Config.Save, under Copies.mu, and gives the records to Load when it starts. A view that is
// held is stored as a header record (the first line below) and a sequence of records:
//
//	"w" name "/"                   when a silo has last confirmed the copy, in milliseconds since 1970
//	"w" name "/" 16 hex digits     flags (1 byte), fingerprint, ingress and number of the frontier, a batch
//
// The fingerprint is a hash of the view's code. The frontier is the view's position in its source: the ingress identifies one start
// of the source, and the number is its last update. A batch lists added and removed elements.
//
// Numbers have 8 bytes and are little-endian. Each value begins with the format (1 byte), and ends with its xxh3 hash, seeded
// with the hash of its key. A snapshot consists of a record with flagFirst and the following records, up to the first one without
// flagMore. Each further record is a change. A new snapshot is written after all existing records, and only then are the older
// records deleted, oldest first. So every prefix of the writes leaves either a state that the view has had, or no copy.
const (
	keyPrefix = "w"
	format    = 1

	flagFirst, flagMore = 1, 2

	recordHeaderSize = 1 + 3*8
)

const (
	// chunkSize is the size of a snapshot's records, in bytes.
	chunkSize = 256 << 10
	// recordOverhead is the storage that a record needs in addition to its batch, in bytes.
	recordOverhead = 96
	// minLogBytes is how many bytes of changes may follow even the smallest snapshot.
	minLogBytes = 16 << 10
	// maxConfirmLag is how far the stored time of the last confirmation may lag.
	maxConfirmLag = time.Minute
)

// storeState describes the records that the store has for a view.
type storeState struct {
	first, next   uint64 // the records have the numbers first to next-1
	snapshot, log int    // the bytes of the snapshot, and of the changes after it
	torn          bool   // the last records are an incomplete snapshot, so no change may follow them
	confirmedAt   time.Time
}

func headerKey(viewName string) string { return keyPrefix + viewName + "/" }

func recordKey(viewName string, number uint64) string {
	return fmt.Sprintf("%s%016x", headerKey(viewName), number)
}

// ViewOf returns the view that a key of the store belongs to, or "", and whether the key is that of its header record.
func ViewOf(key string) (viewName string, isHeader bool) {
	slash := strings.LastIndex(key, "/")
	if slash < 0 || !strings.HasPrefix(key, keyPrefix) {
		return "", false
	}
	return key[len(keyPrefix):slash], slash == len(key)-1
}

// codeHash identifies the code that computes the view, as far as this node has it.
func (v *view) codeHash() uint64 {
	return cmp.Or(v.build.Code, v.build.Fingerprint, v.kind.Bound.Fingerprint())
}

// matchesFingerprint reports whether a record with this fingerprint (the value of view.codeHash when it was saved) was written by the
// view's build. Older generated code has no Code, so its records have the Fingerprint.
func (v *view) matchesFingerprint(fingerprint uint64) bool {
	return fingerprint == v.codeHash() || fingerprint != 0 && fingerprint == v.build.Fingerprint
}

func (c *Copies) save(key string, value []byte) {
	if c.config.Save != nil {
		c.config.Save(key, value)
	}
}

// withChecksum appends the checksum with which each value ends.
func withChecksum(key string, b []byte) []byte {
	return wire.Append64(b, xxh3.HashSeed(b, xxh3.HashString(key)))
}

// verifyChecksum returns the bytes of a value between the format and the checksum, and false if the value is damaged or has
// another format.
func verifyChecksum(key string, value []byte) ([]byte, bool) {
	n := len(value) - 8
	if n < 1 || value[0] != format || binary.LittleEndian.Uint64(value[n:]) != xxh3.HashSeed(value[:n], xxh3.HashString(key)) {
		return nil, false
	}
	return value[1:n], true
}

func (c *Copies) saveHeader(v *view) {
	key := headerKey(v.name)
	c.save(key, withChecksum(key, wire.Append64([]byte{format}, uint64(v.confirmedAt.UnixMilli()))))
	v.stored.confirmedAt = v.confirmedAt
}

// saveConfirmed stores the time of the last confirmation, if the stored time differs too much from it.
func (c *Copies) saveConfirmed(v *view) {
	if v.confirmedAt.Sub(v.stored.confirmedAt).Abs() >= min(maxConfirmLag, cmp.Or(c.config.Keep/16, maxConfirmLag)) {
		c.saveHeader(v)
	}
}

func (c *Copies) saveRecord(v *view, flags byte, batch []byte) {
	key := recordKey(v.name, v.stored.next)
	frontier := v.contents.Frontier()
	b := append(make([]byte, 0, 1+recordHeaderSize+len(batch)+8), format, flags)
	b = wire.Append64(wire.Append64(wire.Append64(b, v.codeHash()), frontier.Ingress), frontier.Number)
	c.save(key, withChecksum(key, append(b, batch...)))
	v.stored.next++
}

// saveSnapshot stores batches that add up to the copy, in place of all earlier records.
func (c *Copies) saveSnapshot(v *view, batches [][]byte) {
	if c.config.Save == nil {
		return
	}

	first := v.stored.next
	size := 0
	for i, batch := range batches {
		var flags byte
		if i == 0 {
			flags |= flagFirst
		}
		if i < len(batches)-1 {
			flags |= flagMore
		}

		c.saveRecord(v, flags, batch)
		size += len(batch) + recordOverhead
	}

	c.deleteRecords(v, first)
	v.stored.snapshot = size
	v.stored.log = 0
	v.stored.torn = false
}

// saveChange stores a change that was applied to the copy. When the changes outweigh their snapshot, it stores a new snapshot
// instead.
func (c *Copies) saveChange(v *view, batch []byte) {
	if c.config.Save == nil || len(batch) == 0 {
		return
	}

	s := &v.stored
	s.log += len(batch) + recordOverhead
	if s.torn || s.log > max(s.snapshot, minLogBytes) {
		c.saveSnapshot(v, exchange.Pieces(v.contents.encoded(v.kind), chunkSize))
	} else {
		c.saveRecord(v, 0, batch)
	}
}

// deleteRecords deletes the records of a view whose numbers are less than end.
func (c *Copies) deleteRecords(v *view, end uint64) {
	for ; v.stored.first < end; v.stored.first++ {
		c.save(recordKey(v.name, v.stored.first), nil)
	}
}

// loading holds the records of one view that Load has read.
type loading struct {
	view          *view // nil if this build has no such view
	held          bool  // whether the view has a header record
	keys          []string
	partial       *contents // a snapshot whose last record has not been read yet
	partialSize   int       // the bytes of partial
	partialStart  int       // the index in keys at which partial begins
	contentsStart int       // the index in keys at which view.contents begins
}

// Load loads a record that Save has stored. Call it for each record whose key begins with "w", in the order of their keys, and
// before any other method. It does not keep value. A copy that is damaged, or that a different build of the view has computed, is
// deleted and fetched again. That is not an error: Load fails only if it is called wrongly.
func (c *Copies) Load(key string, value []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	rest, hasPrefix := strings.CutPrefix(key, keyPrefix)
	if !hasPrefix || c.loading == nil {
		return fmt.Errorf("mirror: cannot load the record %q: load only keys that begin with %q, and before the first use", key, keyPrefix)
	}

	slash := strings.LastIndex(rest, "/")
	viewName, digits := rest[:max(0, slash)], rest[slash+1:]
	number, err := strconv.ParseUint(digits, 16, 63)
	if key != headerKey(viewName) && (err != nil || key != recordKey(viewName, number)) {
		viewName = "" // no view has this name
	}

	l := c.loading[viewName]
	if l == nil {
		l = &loading{}
		l.view, _ = c.newView(viewName)
		c.loading[viewName] = l
	}

	body, intact := verifyChecksum(key, value)
	if l.view != nil && digits == "" {
		l.held = true
		if intact && len(body) == 8 {
			l.view.confirmedAt = time.UnixMilli(int64(binary.LittleEndian.Uint64(body)))
			l.view.stored.confirmedAt = l.view.confirmedAt
		}

		return nil
	}

	if l.view != nil && !(l.addRecord(number, body) && intact) {
		l.view.contents = nil
		l.partial = nil
	}

	l.keys = append(l.keys, key)
	return nil
}

// addRecord processes the next record. It returns false if the records so far are unusable. A snapshot accumulates in partial,
// and replaces the copy only at its last record, so a crash in the middle of a snapshot leaves the older copy. A change is
// applied to the copy. After a gap in the numbers, only a new snapshot counts.
func (l *loading) addRecord(number uint64, b []byte) bool {
	v := l.view
	contiguous := number == v.stored.next
	v.stored.next = max(v.stored.next, number+1)

	if len(b) < recordHeaderSize || !v.matchesFingerprint(binary.LittleEndian.Uint64(b[1:])) {
		return false
	}

	flags := b[0]
	batch := b[recordHeaderSize:]
	if !contiguous {
		v.contents = nil
		l.partial = nil
	}

	if flags&flagFirst != 0 {
		l.partial = newContents(v.kind, wire.Frontier{})
		l.partialSize = 0
		l.partialStart = len(l.keys)
	}

	target := cmp.Or(l.partial, v.contents)
	if target == nil {
		return false
	}
	if _, _, err := target.elements.Apply(batch); err != nil {
		return false
	}

	target.frontier = wire.Frontier{Ingress: binary.LittleEndian.Uint64(b[9:]), Number: binary.LittleEndian.Uint64(b[17:])}
	if l.partial == nil {
		v.stored.log += len(batch) + recordOverhead
	} else {
		l.partialSize += len(batch) + recordOverhead
		if flags&flagMore == 0 {
			v.contents = l.partial
			v.stored.snapshot = l.partialSize
			v.stored.log = 0
			l.partial = nil
			l.contentsStart = l.partialStart
		}
	}

	return true
}

// finishLoading holds the views that were loaded, and deletes the records that no copy needs.
func (c *Copies) finishLoading() {
	for viewName, l := range c.loading {
		// The first numObsolete keys are deleted: those before the copy's snapshot, or all keys if there is no header or no copy.
		v := l.view
		numObsolete := len(l.keys)
		if l.held {
			c.views[viewName] = v
			if v.contents != nil {
				numObsolete = l.contentsStart
				v.stored.torn = l.partial != nil
			}

			v.stored.first = v.stored.next - uint64(len(l.keys)-numObsolete)
		}

		for _, key := range l.keys[:numObsolete] {
			c.save(key, nil)
		}
	}

	c.loading = nil
}
