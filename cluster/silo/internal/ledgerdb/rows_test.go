package ledgerdb

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn/commit"
)

var listNames = []string{"", "\xff", "\xff\x00"}

// markOf reads a value of three bytes. Each version of the lister has another order.
func markOf(value []byte, version int) commit.Mark {
	return commit.Mark{List: listNames[value[0]], Order: int64(int(value[1])-version) << 50, Brief: string(value[2:])}
}

func requireLists(t *testing.T, l *commit.Ledger, model map[commit.StateKey][]byte, version int) {
	t.Helper()

	q := commit.ListQuery{Kind: "kind", State: 1, Lists: listNames[:2], Order: math.MinInt64, Size: 7}
	var want, got []commit.Listed
	lengths := map[string]int64{}
	for k, value := range model {
		m := markOf(value, version)
		lengths[m.List]++
		if slices.Contains(q.Lists, m.List) {
			want = append(want, commit.Listed{Order: m.Order, Key: k.Grain.Key(), Brief: m.Brief})
		}
	}

	slices.SortFunc(want, func(a, b commit.Listed) int { return cmp.Or(cmp.Compare(a.Order, b.Order), cmp.Compare(a.Key, b.Key)) })
	for {
		page, err := l.List(q)
		require.NoError(t, err)
		require.Len(t, page.Lengths, len(lengths))

		for _, one := range page.Lengths {
			require.Equal(t, lengths[one.List], one.Length)
		}

		got = append(got, page.States...)
		if !page.More {
			break
		}

		q.After(got[len(got)-1])
	}

	require.Equal(t, want, got)
}

// A cache of 0 stands for a silo without a disk.
func TestListsFollowTheStates(t *testing.T) {
	t.Parallel()
	for _, cache := range []int{0, 1, 8000, 1 << 20} {
		r := rand.New(rand.NewPCG(uint64(cache), 0))
		stores := storesOn(t, vfs.NewMem(), cache)
		if cache == 0 {
			stores.Dir = ""
		}

		version, decoded := 1, 0
		empty := func() *commit.Ledger {
			stores.Lister = commit.Lister{Version: fmt.Sprint(version), Of: func(commit.StateKey) func([]byte) []commit.Mark {
				return func(value []byte) []commit.Mark {
					decoded++
					return []commit.Mark{markOf(value, version)}
				}
			}}

			return stores.Ledger(commit.Config{})
		}

		l := empty()
		model := map[commit.StateKey][]byte{}
		l.Apply(1, commit.EncodeEntry(commit.Register{}))

		for step := range 700 {
			w := commit.Write{Key: keyOf(r.IntN(60)), Delete: r.IntN(4) == 0}
			delete(model, w.Key)
			if !w.Delete {
				w.Value = []byte{byte(r.IntN(3)), byte(r.IntN(5)), byte(r.IntN(2))}
				model[w.Key] = w.Value
			}

			read, _, err := l.Load(w.Key)
			require.NoError(t, err)
			l.Apply(l.Pos()+1, commit.EncodeEntry(commit.Decision{
				Attempt: valueOf(step).Version, Reads: []commit.Read{{Key: w.Key, Version: read}}, Writes: []commit.Write{w},
			}))

			if round := step / 100; step%100 == 90 {
				decoded = 0
				if round%3 == 2 {
					version++
				}

				files := cache > 0 && round%3 > 0
				next := empty()
				transfer(t, stores, l, next, files)
				require.Equal(t, files && round%3 == 1, decoded == 0, "only a checkpoint of this version spares reading the states")

				l = next
			}

			if step%10 == 0 {
				requireLists(t, l, model, version)
			}
		}
	}
}

type filesOf struct{ *commit.Snapshot }

func (f filesOf) MoveTo(dir string) error { return f.MoveFiles(dir) }

// transfer restores one ledger from a checkpoint or a stream of another, which it closes.
func transfer(t *testing.T, stores *Stores, from, to *commit.Ledger, files bool) {
	defer from.Close()

	take := from.Snapshot
	if files {
		take = from.Checkpoint
	}

	var stream bytes.Buffer
	s := take()
	require.NoError(t, s.Write(&stream))
	if files {
		require.NoError(t, to.RestoreWith(&stream, reopened(t, stores, filesOf{s})))
		return
	}

	s.Release()
	require.NoError(t, to.Restore(&stream))
}

func TestMergedPagesEndWhereOneWasCutOff(t *testing.T) {
	t.Parallel()

	cut := commit.ListPage{States: []commit.Listed{{Order: 2}, {Order: 3}}}
	cut.Fit(0)
	page := commit.ListPage{States: []commit.Listed{{Order: 1}, {Order: 4}}}
	page.Merge(cut, 10)
	page.Merge(commit.ListPage{States: []commit.Listed{{Order: 5}}}, 10)
	require.Equal(t, commit.ListPage{States: []commit.Listed{{Order: 1}, {Order: 2}}, More: true}, page)
}

func TestOnlyAnOlderRowLeavesATombstone(t *testing.T) {
	t.Parallel()

	stores := storesOn(t, vfs.NewMem(), 1<<20)
	s := addStore(stores, stores.FS)
	s.AddRow("old", "")
	s.writeAll()
	s.RemoveRow("old")

	for _, key := range []string{"old", "new"} {
		s.AddRow(key, "")
		s.RemoveRow(key)
	}

	require.True(t, s.cache[0].rows.Has("old"))
	require.False(t, s.cache[0].rows.Has("new"))
}
