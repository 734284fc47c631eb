package indexes

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgerdb"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

var entries = flow.EntryCodec(follow.Opaque, follow.Opaque)

// replica has one stored view. A row is "state/key". The state is its sort key, and its first byte is its group.
type replica struct {
	*testing.T
	*indexer
	stores *ledgerdb.Stores
	model  map[string]string
	onRow  func()
}

func newReplica(t *testing.T) *replica {
	r := &replica{T: t, model: map[string]string{}, onRow: func() {}}
	r.stores = ledgerdb.New(ledgerdb.Config{FS: disk.OS, Dir: t.TempDir(), Cache: 64 << 10, Lister: ledgers.Lister, Fail: func(err error) { t.Error(err) }})
	t.Cleanup(r.stores.Close)
	r.indexer = &indexer{storedView: r.build(1), ledger: r.stores.Ledger(commit.Config{}), onScanned: func() {}}
	r.ledger.Apply(1, commit.EncodeEntry(commit.Register{}))

	return r
}

func rankOf(row string) string { return row[:strings.Index(row, "/")] }

func (r *replica) build(code uint64) *storedView {
	in := flow.Input[string]("in")
	out := flow.StoreBy("out", in, func(row string) string { return rankOf(row)[:1] }, rankOf)
	row := func(key, state string) string {
		r.onRow()
		return state + "/" + key
	}

	return storedViewsOf(map[string]wire.Kind{
		"in":  wire.NewIndex(in, follow.Opaque, code, wire.Index{Grain: "k", State: 1}, follow.Opaque, row),
		"out": wire.NewNode(out, entries, 1),
	}, &Copies{})["out"]
}

// write gives some keys a state in one transaction. "-" deletes them.
func (r *replica) write(state string, from, count int) {
	d := commit.Decision{Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: r.ledger.Pos()}, N: 1}}
	for n := range count {
		key := fmt.Sprintf("%04d", from+n)
		w := commit.Write{Key: commit.StateKey{Grain: wire.NewID("k", key), State: 1}, Delete: state == "-"}
		delete(r.model, key)

		if !w.Delete {
			w.Value = []byte(state)
			r.model[key] = state
		}

		version, _, _ := r.ledger.Load(w.Key)
		d.Reads, d.Writes = append(d.Reads, commit.Read{Key: w.Key, Version: version}), append(d.Writes, w)
	}

	r.ledger.Apply(r.ledger.Pos()+1, commit.EncodeEntry(d))
}

// restart continues from a checkpoint, with a build.
func (r *replica) restart(code uint64) {
	var stream bytes.Buffer
	s := r.ledger.Checkpoint()
	dir := r.TempDir() + "/checkpoint"
	require.NoError(r, s.Write(&stream))
	require.NoError(r, s.MoveFiles(dir))
	s.Release()
	store, err := r.stores.Open(r.stores.FS, dir)
	require.NoError(r, err)
	require.NoError(r, r.ledger.RestoreWith(&stream, store))

	_, err = r.readPage(pageRequest{})
	require.Error(r, err, "the old indexer must not mistake the new rows for its own")
	r.indexer = &indexer{storedView: r.build(code), ledger: r.ledger, onScanned: func() {}}
}

// check compares the pages of a group with the model after an update.
func (r *replica) check(group string) {
	r.Helper()
	require.NoError(r, r.update(r.Context()))
	var want, got []string
	for key, state := range r.model {
		if strings.HasPrefix(state, group) {
			want = append(want, state+"/"+key)
		}
	}

	slices.Sort(want)
	slices.SortStableFunc(want, func(a, b string) int { return strings.Compare(rankOf(a), rankOf(b)) })
	q := wire.Query{From: entries.Append(nil, flow.Entry[string, string]{Key: group}), Size: 50, More: true}
	for ; q.More; q.After = true {
		ask, err := r.newRequest(&q, 1<<20)
		require.NoError(r, err)
		a, err := r.readPage(ask)
		require.NoError(r, err)
		require.NoError(r, merge([]pageResponse{a}, &q, 1000))
		require.Equal(r, len(want), q.Total)

		for _, q.From = range q.Entries {
			e, _ := entries.Decode(q.From)
			got = append(got, e.Value)
		}
	}

	require.Equal(r, want, got)
}

func (r *replica) rows(d *commit.Derived) (keys []string) {
	require.NoError(r, read(d, func(in *reader) {
		in.recordErr(in.Scan("", "", func(key, _ string) bool {
			keys = append(keys, key)
			return true
		}))
	}))

	return keys
}

func TestPagesFollowTheStatesAndLeaveNothing(t *testing.T) {
	t.Parallel()

	r := newReplica(t)
	random := rand.New(rand.NewPCG(1, 2))
	states := []string{"-", "a", "a\x00", "a\x00\x01", "a\x01", "a\xff", "b", "bb"}
	for step := range 120 {
		r.write(states[random.IntN(len(states))], random.IntN(200), 1+random.IntN(60))
		if step%40 == 25 {
			r.restart(1)
		}

		if step%12 == 11 {
			r.check("a")
			r.check("b")
		}
	}

	r.write("-", 0, 260)
	r.check("a")
	require.Equal(t, []string{builtRow}, r.rows(r.derived.Load()))
}

func TestOnlyOtherCodeReadsAllStatesAgain(t *testing.T) {
	t.Parallel()
	r := newReplica(t)
	made := 0
	r.write("a", 0, 600)
	ctx, interrupt := context.WithCancel(t.Context())
	r.onRow = func() {
		made++
		interrupt()
	}
	require.ErrorIs(t, r.update(ctx), context.Canceled)
	r.write("-", 0, 1) // behind the scan
	r.restart(1)
	r.check("a")
	require.Equal(t, 600, made, "the scan goes on where it was")

	r.write("ab", 7, 1)
	r.restart(1)
	r.check("a")
	require.Equal(t, 601, made, "a start reads only the queue")

	old := r.id
	r.restart(2)
	r.check("a")
	require.Equal(t, 601+599, made)
	at := replicaIndexers{Replica: &ledgers.Replica{Ledger: r.ledger}, indexers: map[string]*indexer{r.id: r.indexer}}
	require.NoError(t, at.dropObsoleteRows(t.Context()))
	require.Equal(t, []string{r.id}, r.ledger.DerivedNames())
	d, err := r.ledger.Derive(t.Context(), old, "k", 1)
	require.NoError(t, err)
	require.Empty(t, r.rows(d))
}

func TestAStartTriesFailedStatesAgain(t *testing.T) {
	t.Parallel()

	r := newReplica(t)
	r.write("a", 0, maxBatchWrites+10)
	r.onRow = func() { panic("a cause that no id covers") }
	require.NoError(t, r.update(t.Context()))
	r.write("-", 0, 1)
	r.write("b", 1, 1)
	r.onRow = func() {}
	r.restart(1)
	r.check("a")
	r.check("b")
}

func TestNoPageHasAPartOfABlock(t *testing.T) {
	t.Parallel()

	r := newReplica(t)
	r.check("a")

	for tx := range 3 {
		r.write("a", 200*tx, 200)
	}

	var totals []int
	r.onRow = func() {
		a, _ := r.readPage(pageRequest{Group: []byte("a")})
		totals = append(totals, a.Total)
	}

	r.check("a")
	require.Equal(t, []int{0, 400}, slices.Compact(totals))
}

func TestAPanicFailsPagesUntilTheStateChanges(t *testing.T) {
	t.Parallel()

	r := newReplica(t)
	r.write("", 7, 1) // it has no first byte
	require.NoError(t, r.update(t.Context()))
	a, err := r.readPage(pageRequest{})
	require.NoError(t, err)
	require.ErrorContains(t, merge([]pageResponse{a}, &wire.Query{}, 0), "0007")
	require.Error(t, r.panicFailure.Err())

	r.write("a", 7, 1)
	r.check("a")
	require.NoError(t, r.panicFailure.Err())
	_, err = r.newRequest(&wire.Query{From: entries.Append(nil, flow.Entry[string, string]{}), After: true}, 0)
	require.ErrorContains(t, err, "panicked")
}
