package builds

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const till = "shop.Till"

// buildOf has one grain, whose state has these types by version.
func buildOf(back uint32, types ...string) Build {
	s := schema.Kind{KindSchema: wire.KindSchema{Name: till, Is: wire.IsGrain, Key: "string",
		Parts: []wire.PartSchema{{Is: wire.IsTxnState, Number: 1, Name: "sum", Types: types, Back: back}}}}
	return Build{Schemas: map[string]schema.Kind{till: s}, ids: map[string]string{till: s.ID()}}
}

var (
	stores2   = []string{"a", "b"}
	narrow    = buildOf(0, "int32")
	wide      = buildOf(0, "int64")
	text      = buildOf(0, "string")
	bothWays  = buildOf(1, "int64", "string")
	oneWay    = buildOf(0, "int64", "string")
	converted = buildOf(0, "", "string")
)

// after returns what is known when builds have run on one store.
func after(all ...Build) (k Known) {
	for i, b := range all {
		k = k.Enter(view.Run{ID: "a", Incarnation: uint64(i + 1)}, b, stores2)
	}
	return k
}

func classes(all []schema.Difference) (c []schema.Class) {
	for _, d := range all {
		c = append(c, d.Class)
	}
	return c
}

func TestABuildIsJudgedByAllThatHaveRun(t *testing.T) {
	for name, c := range map[string]struct {
		ran             Known
		now             Build
		refused, warned []schema.Class
	}{
		"a new cluster":              {now: text},
		"the same":                   {ran: after(wide), now: wide},
		"wider":                      {ran: after(narrow), now: wide},
		"narrower":                   {ran: after(wide), now: narrow, refused: []schema.Class{schema.Narrows}},
		"back to a narrower one":     {ran: after(narrow, wide), now: narrow, warned: []schema.Class{schema.Narrows}},
		"another type":               {ran: after(wide), now: text, refused: []schema.Class{schema.Misreads}},
		"after a build without it":   {ran: after(wide, Build{}), now: text, refused: []schema.Class{schema.Misreads}},
		"back by the way back":       {ran: after(wide, bothWays), now: wide},
		"back without a way":         {ran: after(wide, oneWay), now: wide, refused: []schema.Class{schema.TooNew}},
		"a migration removed early":  {ran: after(wide, oneWay), now: converted, refused: []schema.Class{schema.Unconverted}},
		"no schema":                  {ran: after(wide), now: Build{ids: map[string]string{till: ""}}},
		"an accepted type, restated": {ran: after(wide, text), now: text},
	} {
		v := c.ran.Judge(c.now, nil)
		require.Equal(t, c.refused, classes(v.Refused), name)
		require.Equal(t, c.warned, classes(v.Warned), name)
		require.Empty(t, v.Lacks, name)

		v = c.ran.Judge(c.now, []string{till})
		require.Empty(t, v.Refused, name)
		require.Equal(t, c.refused, classes(v.Accepted), name)
	}

	require.Equal(t, []string{till}, after(wide).Judge(Build{}, nil).Lacks)

	k := after(wide, oneWay)
	k.Converted = map[string]map[string]uint32{till: {"state 1": 2}}
	require.Empty(t, k.Judge(converted, nil).Refused)

	k = k.Enter(view.Run{ID: "a", Incarnation: 3}, converted, stores2)
	k.Converted = nil // as after a downgrade of another part
	require.Empty(t, k.Judge(converted, nil).Refused)

	k = k.Enter(view.Run{ID: "b", Incarnation: 1}, Build{ids: map[string]string{till: ""}}, stores2)
	require.NotEmpty(t, k.Judge(converted, nil).Refused, "a build without a schema may have written version 1")
}

func TestTheRecordGrowsWithChangesAlone(t *testing.T) {
	once := after(narrow, wide)
	often := after(narrow, wide, narrow, wide, wide, narrow, wide)
	require.Len(t, often.Record.Encode(), len(once.Record.Encode()))

	ledger := map[commit.StateKey][]byte{Key: often.Record.Encode()}
	for id, s := range often.Schemas {
		ledger[SchemaKey(id)] = s.Encode()
	}
	read, err := Read(func(key commit.StateKey) (commit.Attempt, []byte, bool) { return commit.Attempt{}, ledger[key], true })
	require.NoError(t, err)
	require.Equal(t, often, read)

	require.Len(t, often.Enter(view.Run{ID: "c", Incarnation: 1}, wide, []string{"c"}).Stores, 1, "a has left the cluster")
}

func TestOlderVersionsAreSetbacks(t *testing.T) {
	require.Zero(t, after(wide, bothWays, bothWays, Build{}, oneWay).Kinds[till].Setbacks)
	require.EqualValues(t, 1, after(wide, bothWays, wide).Kinds[till].Setbacks)
	require.EqualValues(t, 1, after(bothWays, Build{ids: map[string]string{till: ""}}).Kinds[till].Setbacks)

	k := after(bothWays)
	own := bothWays.Schemas[till]
	table := view.Frozen(1, nil, view.Member{Run: view.Run{ID: "a", Incarnation: 1}, Versions: []view.Pair{Shown}},
		view.Member{Run: view.Run{ID: "b", Incarnation: 7}, Kinds: []string{till}})
	require.EqualValues(t, 2, k.Lowest(own, own.Parts[0], []string{"a"}, table))
	require.EqualValues(t, 1, k.Lowest(own, own.Parts[0], stores2, table), "b runs an earlier release")
	k, noticed := k.Notice(table, stores2)
	require.True(t, noticed)
	require.EqualValues(t, 1, k.Kinds[till].Setbacks)
	_, noticed = k.Notice(table, stores2)
	require.False(t, noticed, "each run counts once")

	require.Empty(t, k.Beside("b", table, bothWays, nil))
	require.Len(t, k.Beside("b", table, oneWay, nil), 1)
	require.Empty(t, k.Beside("a", table, oneWay, nil))
}

// A silo of an earlier release is in no record, and shows no grouping.
func TestAGroupingMustBeThatWhichMembersShow(t *testing.T) {
	t.Parallel()

	grouped := buildOf(0, "int64")
	s := wide.Schemas[till]
	s.Group = wire.ByWholeKey
	grouped.Schemas[till] = s
	table := &view.Table{Members: []view.Member{{Kinds: []string{till}}}}
	require.Empty(t, wide.Regroups(table))
	require.Len(t, grouped.Regroups(table), 1)
}
