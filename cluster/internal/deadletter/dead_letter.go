package deadletter

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// recordsKind is the grain kind in the keys of the numbered ledger records that each store one dead letter. Their state number is
// wire.PlaceState, a number for system records, which only silos write.
const recordsKind = "martinelli.deadletters"

func keyOf(record int) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID(recordsKind, strconv.Itoa(record)), State: wire.PlaceState}
}

// vacant is the value of a record whose dead letter was removed. It is not empty, so that a backup keeps the records without gaps.
const vacant = "\x00"

// maxError limits the text of an error, in bytes.
const maxError = 1 << 10

// deadLetter is the content of a record. It is immutable, and shares memory with the ledger.
//
//pb:options cast
//pb:fields 2=Source 3=Grain.Kind 4=Grain.Key 5=Method 6=Number 7=Args 8=Values,put=.Append,get=wire.DecodeValues,type=wire.Values
//pb:fields 9=Timeout,zigzag 10=Stream 11=Position 12=Due 13=Tries,zigzag 14=Error
type deadLetter struct {
	wire.Letter
	id      string    `pb:"1"`
	givenUp time.Time `pb:"15"`
	retry   uint64    `pb:"16"` // identifies the retry that an administrator has requested; 0 for none

	record, size int
}

// idOf returns the id of a dead letter. The same work always gets the same id, so it is kept only once.
func idOf(l *wire.Letter) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q%q%q%q", l.Source, l.Grain.Kind(), l.Grain.Key(), l.Method, l.Name))
	return hex.EncodeToString(sum[:10])
}

// callKey returns the two parts of a durable call's key: a hash of the grain that stores the call, and the call's id in that
// grain.
func callKey(ctx context.Context) (grainHash, call string) {
	grainHash, call, _ = strings.Cut(wire.CallKeyOf(ctx), "-")
	return grainHash, call
}

// wasStoredBy reports whether l was a durable call that one of the grains in byHash had stored. byHash is indexed by the hashes
// that callKey returns. The key alone is not conclusive, because other work may inherit a call's key. So wasStoredBy rebuilds the
// name that package reminder gives such a dead letter, and compares the ids.
func (l *deadLetter) wasStoredBy(byHash map[string][]wire.ID) bool {
	hash, call := callKey(wire.WithValues(context.Background(), l.Values))
	return slices.ContainsFunc(byHash[hash], func(grain wire.ID) bool {
		named := l.Letter
		named.Name = grain.String() + "/" + call
		return idOf(&named) == l.id
	})
}

func truncateError(text string) string {
	if len(text) <= maxError {
		return text
	}
	return strings.ToValidUTF8(text[:maxError], "") + " …"
}

func (l *deadLetter) encode() []byte {
	stored := *l
	stored.Error = truncateError(l.Error)
	return putDeadLetter(nil, &stored)
}

// decode returns nil for a record without a dead letter.
func decode(b []byte) (*deadLetter, error) {
	if len(b) <= len(vacant) {
		return nil, nil
	}
	l := &deadLetter{size: len(b)}
	return l, consumeDeadLetter(b, l)
}

// compare orders dead letters, oldest first.
func (l *deadLetter) compare(o *deadLetter) int {
	return cmp.Or(l.givenUp.Compare(o.givenUp), cmp.Compare(l.Position, o.Position), l.Due.Compare(o.Due))
}

// cursor returns a pagination cursor. Cursors sort in the same order as compare.
func (l *deadLetter) cursor() string {
	return fmt.Sprintf("%016x%016x%016x%s", l.givenUp.UnixNano(), l.Position, uint64(max(l.Due.UnixMicro(), 0)), l.id)
}

func (l *deadLetter) matches(q *cluster.DeadLetterQuery) bool {
	equals := func(wanted, actual string) bool { return wanted == "" || wanted == actual }
	// The query may omit any part of a name that precedes a dot.
	hasSuffix := func(wanted, actual string) bool {
		return equals(wanted, actual) || strings.HasSuffix(actual, "."+wanted)
	}
	kind := l.Grain.Kind()
	return equals(q.ID, l.id) && equals(q.Source, l.Source) && hasSuffix(q.Kind, kind) && equals(q.Key, l.Grain.Key()) && hasSuffix(q.Method, kind+"."+l.Method)
}

func (l *deadLetter) toDeadLetter() cluster.DeadLetter {
	return cluster.DeadLetter{
		ID: l.id, Source: l.Source, Kind: l.Grain.Kind(), Key: l.Grain.Key(), Method: l.Method, Stream: l.Stream, Position: l.Position,
		Due: l.Due, GivenUp: l.givenUp, Tries: l.Tries, Error: l.Error, Retrying: l.retry != 0, Size: len(l.Args),
	}
}

// Wants returns the key of a dead letter's record if the background work b is an attempt to retry that dead letter (see
// Store.deliver), and a function that reports whether a value of the record still requests that attempt. For other attempts, the
// function is nil. b.Keeper is the grain id under which the work is stored.
func Wants(b wire.Background) (commit.StateKey, func(value []byte) bool) {
	if b.Keeper.Kind() != recordsKind {
		return commit.StateKey{}, nil
	}

	return commit.StateKey{Grain: b.Keeper, State: wire.PlaceState}, func(value []byte) bool {
		l, _ := decode(value)
		return l != nil && l.retry == b.ID
	}
}
