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

// recordsKind is the kind of the records. Only silos write records of such kinds under wire.PlaceState.
const recordsKind = "martinelli.deadletters"

func keyOf(record int) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID(recordsKind, strconv.Itoa(record)), State: wire.PlaceState}
}

// vacant is the value of a record whose letter is gone. It is not empty, so that a backup keeps the records without gaps.
const vacant = "\x00"

// maxError bounds the text of an error, in bytes.
const maxError = 1 << 10

// letter is what a record holds. It does not change, and shares the ledger's memory.
//
//pb:options cast
//pb:fields 2=Source 3=Grain.Kind 4=Grain.Key 5=Method 6=Number 7=Args 8=Values,put=.Append,get=wire.DecodeValues,type=wire.Values
//pb:fields 9=Timeout,zigzag 10=Stream 11=Position 12=Due 13=Tries,zigzag 14=Error
type letter struct {
	wire.Letter
	id      string    `pb:"1"`
	givenUp time.Time `pb:"15"`
	retry   uint64    `pb:"16"` // names the try that an administrator has ordered; 0 for none

	record, size int
}

// idOf returns the id of a letter. The same work always gets the same id, so it is kept only once.
func idOf(l *wire.Letter) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q%q%q%q", l.Source, l.Grain.Kind(), l.Grain.Key(), l.Method, l.Name))
	return hex.EncodeToString(sum[:10])
}

// callKey returns the parts of a durable call's key: a hash of the grain that keeps it, and its id there.
func callKey(ctx context.Context) (keeper, call string) {
	keeper, call, _ = strings.Cut(wire.CallKeyOf(ctx), "-")
	return keeper, call
}

// wasKeptBy says whether l was a durable call that one of some grains has stored. keepers has those grains by their hashes,
// as in callKey. The key alone does not decide, because other work may inherit a call's key. So wasKeptBy rebuilds the name
// that package reminder gives such a letter, and compares the ids.
func (l *letter) wasKeptBy(keepers map[string][]wire.ID) bool {
	hash, call := callKey(wire.WithValues(context.Background(), l.Values))
	return slices.ContainsFunc(keepers[hash], func(keeper wire.ID) bool {
		named := l.Letter
		named.Name = keeper.String() + "/" + call
		return idOf(&named) == l.id
	})
}

func shortened(text string) string {
	if len(text) <= maxError {
		return text
	}
	return strings.ToValidUTF8(text[:maxError], "") + " …"
}

func (l *letter) encode() []byte {
	stored := *l
	stored.Error = shortened(l.Error)
	return putLetter(nil, &stored)
}

// decode returns nil for a record without a letter.
func decode(b []byte) (*letter, error) {
	if len(b) <= len(vacant) {
		return nil, nil
	}
	l := &letter{size: len(b)}
	return l, takeLetter(b, l)
}

// compare orders letters, oldest first.
func (l *letter) compare(o *letter) int {
	return cmp.Or(l.givenUp.Compare(o.givenUp), cmp.Compare(l.Position, o.Position), l.Due.Compare(o.Due))
}

// cursor returns a text that sorts as compare does, for pages.
func (l *letter) cursor() string {
	return fmt.Sprintf("%016x%016x%016x%s", l.givenUp.UnixNano(), l.Position, uint64(max(l.Due.UnixMicro(), 0)), l.id)
}

func (l *letter) matches(q *cluster.DeadLetterQuery) bool {
	is := func(wanted, has string) bool { return wanted == "" || wanted == has }
	// A name may leave out what stands before a dot.
	ends := func(wanted, has string) bool { return is(wanted, has) || strings.HasSuffix(has, "."+wanted) }
	kind := l.Grain.Kind()
	return is(q.ID, l.id) && is(q.Source, l.Source) && ends(q.Kind, kind) && is(q.Key, l.Grain.Key()) && ends(q.Method, kind+"."+l.Method)
}

func (l *letter) shown() cluster.DeadLetter {
	return cluster.DeadLetter{
		ID: l.id, Source: l.Source, Kind: l.Grain.Kind(), Key: l.Grain.Key(), Method: l.Method, Stream: l.Stream, Position: l.Position,
		Due: l.Due, GivenUp: l.givenUp, Tries: l.Tries, Error: l.Error, Retrying: l.retry != 0, Size: len(l.Args),
	}
}

// Wants returns the record of a try that retries a letter, and a function that says whether a value of it still orders that try.
// It returns no function for other tries.
func Wants(b wire.Background) (commit.StateKey, func(value []byte) bool) {
	if b.Keeper.Kind() != recordsKind {
		return commit.StateKey{}, nil
	}

	return commit.StateKey{Grain: b.Keeper, State: wire.PlaceState}, func(value []byte) bool {
		l, _ := decode(value)
		return l != nil && l.retry == b.ID
	}
}
