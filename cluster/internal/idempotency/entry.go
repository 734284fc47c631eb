package idempotency

import (
	"crypto/sha256"
	"slices"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The ledger never forgets the key of a record. So entries share a fixed number of records, by the first bytes of their names.
const (
	recordsKind = "martinelli.idempotency"
	numRecords  = 1 << 16
)

func keyOf(record int) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID(recordsKind, strconv.Itoa(record)), State: wire.PlaceState}
}

func recordOf(name string) int { return int(name[0])<<8 | int(name[1]) }

// hash returns 16 bytes. All builds must compute the same value.
func hash(parts ...string) string {
	b := make([]byte, 0, 256) // on the stack
	for _, part := range parts {
		b = wire.AppendText(b, part)
	}

	sum := sha256.Sum256(b)
	return string(sum[:16])
}

// bucket is the value of a record.
//
//pb:options append=append decode=decodeBucket
type bucket struct {
	entries []entry `pb:"1"`
}

// entry is the stored state of one key.
type entry struct {
	// Hashes of the principal with the key, of the principal, and of the request.
	name    []byte `pb:"1"`
	owner   []byte `pb:"2"`
	request []byte `pb:"3"`
	expires int64  `pb:"4,zigzag"` // in milliseconds since 1970

	// Set until there is an answer: the transaction id that all attempts share (client, seq), and the last attempt's random
	// number (attemptNumber), silo and deadline (until).
	client        uint64 `pb:"5"`
	seq           uint64 `pb:"6"`
	attemptNumber uint64 `pb:"7"`
	silo          string `pb:"8"`
	incarnation   uint64 `pb:"9"`
	until         int64  `pb:"10,zigzag"`

	answered bool   `pb:"11"`
	failed   bool   `pb:"12"`
	body     []byte `pb:"13"`
	callee   []byte `pb:"14"` // a hash of the call's target: see Erase
}

// entryBytes is the size that is accounted for an entry, in addition to its body.
const entryBytes = 128

func (e *entry) size() int64 { return entryBytes + int64(len(e.body)) }

func (b *bucket) find(name string) *entry {
	if i := slices.IndexFunc(b.entries, func(e entry) bool { return string(e.name) == name }); i >= 0 {
		return &b.entries[i]
	}
	return nil
}

// expire removes the entries that have expired, and reports whether there were any.
func (b *bucket) expire() (removed bool) {
	now := time.Now().UnixMilli()
	before := len(b.entries)
	b.entries = slices.DeleteFunc(b.entries, func(e entry) bool { return max(e.expires, e.until) <= now })
	return len(b.entries) < before
}

// maxBucketBytes limits a record, so that it fits into a message.
const maxBucketBytes = 512 << 10

// fits reports whether an owner may add extraBytes to the bucket. A principal can choose keys that share a record, so it may use
// at most as much space as remains free.
func (b *bucket) fits(owner string, extraBytes int64) bool {
	ownBytes, free := extraBytes, maxBucketBytes-extraBytes
	for i := range b.entries {
		e := &b.entries[i]
		free -= e.size()
		if string(e.owner) == owner {
			ownBytes += e.size()
		}
	}

	return ownBytes <= free
}
