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
	records     = 1 << 16
)

func keyOf(record int) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID(recordsKind, strconv.Itoa(record)), State: wire.PlaceState}
}

func recordOf(name string) int { return int(name[0])<<8 | int(name[1]) }

// hash returns 16 bytes. All builds must compute it alike.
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

// entry is what is known of one key.
type entry struct {
	// Hashes of the principal with the key, of the principal, and of the request.
	name    []byte `pb:"1"`
	owner   []byte `pb:"2"`
	request []byte `pb:"3"`
	expires int64  `pb:"4,zigzag"` // in milliseconds since 1970

	// Until there is an answer: the block id that all tries share, and the last try's random number, silo and deadline.
	client      uint64 `pb:"5"`
	seq         uint64 `pb:"6"`
	try         uint64 `pb:"7"`
	silo        string `pb:"8"`
	incarnation uint64 `pb:"9"`
	until       int64  `pb:"10,zigzag"`

	answered bool   `pb:"11"`
	failed   bool   `pb:"12"`
	body     []byte `pb:"13"`
	callee   []byte `pb:"14"` // a hash of what was called: see Erase
}

// entryBytes is what an entry counts as, besides its body.
const entryBytes = 128

func (e *entry) size() int64 { return entryBytes + int64(len(e.body)) }

func (b *bucket) find(name string) *entry {
	if i := slices.IndexFunc(b.entries, func(e entry) bool { return string(e.name) == name }); i >= 0 {
		return &b.entries[i]
	}
	return nil
}

// expire removes the entries whose time is over.
func (b *bucket) expire() (some bool) {
	now := time.Now().UnixMilli()
	before := len(b.entries)
	b.entries = slices.DeleteFunc(b.entries, func(e entry) bool { return max(e.expires, e.until) <= now })
	return len(b.entries) < before
}

// bucketBytes bounds a record, so that it fits a message.
const bucketBytes = 512 << 10

// fits says whether an owner may add some bytes. A principal can choose keys that share a record, so it may have at most as
// much as stays free.
func (b *bucket) fits(owner string, more int64) bool {
	own, free := more, bucketBytes-more
	for i := range b.entries {
		e := &b.entries[i]
		free -= e.size()
		if string(e.owner) == owner {
			own += e.size()
		}
	}

	return own <= free
}
