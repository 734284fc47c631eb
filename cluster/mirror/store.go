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

// A device stores its copies through Config.Save, under Copies.mu, and gives the records to Load when it starts.
// A view that is held is stored as a head and a sequence of records:
//
//	"w" name "/"                   when a silo has last confirmed the copy, in milliseconds since 1970
//	"w" name "/" 16 hex digits     flags (1 byte), fingerprint, ingress and number of the frontier, a batch
//
// Numbers have 8 bytes and are little-endian. Each value begins with the format (1 byte), and ends with its xxh3, seeded with
// that of its key. A snapshot is a record with flagFirst and those after it, up to one without flagMore. Each further record is
// a change. A new snapshot is written behind all that, and only then are the older records deleted, from the first. So every
// prefix of the writes leaves a state that the view has had, or none.
const (
	keyPrefix = "w"
	format    = 1

	flagFirst, flagMore = 1, 2

	recordHead = 1 + 3*8
)

const (
	// pieceSize is the size of a snapshot's records, in bytes.
	pieceSize = 256 << 10
	// recordCost is what a record costs besides its batch, in bytes.
	recordCost = 96
	// leastLog is how many bytes of changes may follow even the smallest snapshot.
	leastLog = 16 << 10
	// confirmEvery is how far the stored time of the last confirmation may lag.
	confirmEvery = time.Minute
)

// stored says what the store has of a view.
type stored struct {
	first, next   uint64 // the numbers of its records
	snapshot, log int    // the bytes of the snapshot, and of the changes after it
	torn          bool   // the last records are a part of a snapshot, so no change may follow them
	confirmed     time.Time
}

func headKey(node string) string { return keyPrefix + node + "/" }

func recordKey(node string, number uint64) string {
	return fmt.Sprintf("%s%016x", headKey(node), number)
}

// ViewOf returns the view that a key of the store belongs to, or "", and whether the key is that of its head.
func ViewOf(key string) (node string, head bool) {
	slash := strings.LastIndex(key, "/")
	if slash < 0 || !strings.HasPrefix(key, keyPrefix) {
		return "", false
	}
	return key[len(keyPrefix):slash], slash == len(key)-1
}

// code identifies the code that makes the view, as far as this node has it.
func (v *view) code() uint64 {
	return cmp.Or(v.build.Code, v.build.Fingerprint, v.kind.Bound.Fingerprint())
}

// madeBy says whether a record with this fingerprint is of the view's build. Older generated code has no Code, so its
// records have the Fingerprint.
func (v *view) madeBy(stored uint64) bool {
	return stored == v.code() || stored != 0 && stored == v.build.Fingerprint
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

// verifyChecksum returns what follows the format in a value, and false if the value is damaged or has another format.
func verifyChecksum(key string, value []byte) ([]byte, bool) {
	n := len(value) - 8
	if n < 1 || value[0] != format || binary.LittleEndian.Uint64(value[n:]) != xxh3.HashSeed(value[:n], xxh3.HashString(key)) {
		return nil, false
	}
	return value[1:n], true
}

func (c *Copies) saveHead(v *view) {
	key := headKey(v.name)
	c.save(key, withChecksum(key, wire.Append64([]byte{format}, uint64(v.confirmed.UnixMilli()))))
	v.stored.confirmed = v.confirmed
}

// saveConfirmed stores the time of the last confirmation, if the stored one is far from it.
func (c *Copies) saveConfirmed(v *view) {
	if v.confirmed.Sub(v.stored.confirmed).Abs() >= min(confirmEvery, cmp.Or(c.config.Keep/16, confirmEvery)) {
		c.saveHead(v)
	}
}

func (c *Copies) saveRecord(v *view, flags byte, batch []byte) {
	key := recordKey(v.name, v.stored.next)
	at := v.contents.Frontier()
	b := append(make([]byte, 0, 1+recordHead+len(batch)+8), format, flags)
	b = wire.Append64(wire.Append64(wire.Append64(b, v.code()), at.Ingress), at.Number)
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
		size += len(batch) + recordCost
	}

	c.deleteRecords(v, first)
	v.stored.snapshot = size
	v.stored.log = 0
	v.stored.torn = false
}

// saveChange stores a change that the copy has taken. When the changes outweigh their snapshot, it stores a new snapshot instead.
func (c *Copies) saveChange(v *view, batch []byte) {
	if c.config.Save == nil || len(batch) == 0 {
		return
	}

	s := &v.stored
	s.log += len(batch) + recordCost
	if s.torn || s.log > max(s.snapshot, leastLog) {
		c.saveSnapshot(v, exchange.Pieces(v.contents.encoded(v.kind), pieceSize))
	} else {
		c.saveRecord(v, 0, batch)
	}
}

// deleteRecords deletes the records of a view before a number.
func (c *Copies) deleteRecords(v *view, before uint64) {
	for ; v.stored.first < before; v.stored.first++ {
		c.save(recordKey(v.name, v.stored.first), nil)
	}
}

// loading is what Load has read of one view.
type loading struct {
	view    *view // nil: this build has no such view
	held    bool  // it has a head
	keys    []string
	part    *contents // a snapshot that has not ended yet
	size    int       // of that
	partKey int       // where it begins in keys
	fromKey int       // where view.contents begins in keys
}

// Load takes a record that Save has stored. Call it for each record whose key begins with "w", in the order of their keys, and
// before any other method. It does not keep value. A copy that is damaged, or that other code has made, is deleted and
// fetched again. That is no error: Load fails only if it is called wrongly.
func (c *Copies) Load(key string, value []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	rest, ours := strings.CutPrefix(key, keyPrefix)
	if !ours || c.loading == nil {
		return fmt.Errorf("mirror: cannot load the record %q: load only keys that begin with %q, and before the first use", key, keyPrefix)
	}

	slash := strings.LastIndex(rest, "/")
	node, digits := rest[:max(0, slash)], rest[slash+1:]
	number, err := strconv.ParseUint(digits, 16, 63)
	if key != headKey(node) && (err != nil || key != recordKey(node, number)) {
		node = "" // no view has this name
	}

	l := c.loading[node]
	if l == nil {
		l = &loading{}
		l.view, _ = c.newView(node)
		c.loading[node] = l
	}

	body, sound := verifyChecksum(key, value)
	if l.view != nil && digits == "" {
		l.held = true
		if sound && len(body) == 8 {
			l.view.confirmed = time.UnixMilli(int64(binary.LittleEndian.Uint64(body)))
			l.view.stored.confirmed = l.view.confirmed
		}

		return nil
	}

	if l.view != nil && !(l.record(number, body) && sound) {
		l.view.contents = nil
		l.part = nil
	}

	l.keys = append(l.keys, key)
	return nil
}

// record takes the next record. It returns false if the records up to here are of no use. A snapshot collects in part, and
// replaces the copy only at its last record, so a crash within it leaves the older copy. A change applies to the copy. After
// a gap in the numbers, only a new snapshot counts.
func (l *loading) record(number uint64, b []byte) bool {
	v := l.view
	follows := number == v.stored.next
	v.stored.next = max(v.stored.next, number+1)

	if len(b) < recordHead || !v.madeBy(binary.LittleEndian.Uint64(b[1:])) {
		return false
	}

	flags := b[0]
	batch := b[recordHead:]
	if !follows {
		v.contents = nil
		l.part = nil
	}

	if flags&flagFirst != 0 {
		l.part = newContents(v.kind, wire.Frontier{})
		l.size = 0
		l.partKey = len(l.keys)
	}

	to := cmp.Or(l.part, v.contents)
	if to == nil {
		return false
	}
	if _, _, err := to.elements.Apply(batch); err != nil {
		return false
	}

	to.frontier = wire.Frontier{Ingress: binary.LittleEndian.Uint64(b[9:]), Number: binary.LittleEndian.Uint64(b[17:])}
	if l.part == nil {
		v.stored.log += len(batch) + recordCost
	} else {
		l.size += len(batch) + recordCost
		if flags&flagMore == 0 {
			v.contents = l.part
			v.stored.snapshot = l.size
			v.stored.log = 0
			l.part = nil
			l.fromKey = l.partKey
		}
	}

	return true
}

// finishLoading holds the views that were loaded, and deletes the records that no copy needs.
func (c *Copies) finishLoading() {
	for node, l := range c.loading {
		// The first useless keys are deleted: those before the copy's snapshot, or all if there is no head or no copy.
		v := l.view
		useless := len(l.keys)
		if l.held {
			c.views[node] = v
			if v.contents != nil {
				useless = l.fromKey
				v.stored.torn = l.part != nil
			}

			v.stored.first = v.stored.next - uint64(len(l.keys)-useless)
		}

		for _, key := range l.keys[:useless] {
			c.save(key, nil)
		}
	}

	c.loading = nil
}
