package statetest

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Run tests a provider. open must return an empty provider; it is called once per test. The tests for a [state.Lister] are
// skipped if the provider is not one.
func Run(t *testing.T, open func(t *testing.T) state.Provider) {
	for _, c := range []struct {
		name string
		test func(*testing.T, state.Provider)
	}{
		{"nothing is there at first", testEmpty},
		{"what was saved is loaded", testSaved},
		{"an empty value is a value", testEmptyValue},
		{"a cleared field is empty, and can be saved again", testCleared},
		{"values are copies", testCopies},
		{"grains and fields are apart, whatever they are called", testNames},
		{"a value can have a mebibyte", testLarge},
		{"a save that does not know the newest version changes nothing", testChanged},
		{"an owner that was replaced saves nothing", testFenced},
		{"an owner that was replaced while it saved has saved before the load, or not at all", testRace},
		{"random sequences give what a map would", testModel},
		{"a list has the fields of one kind", testList},
		{"a list misses nothing while grains are loaded and saved", testListConcurrently},
	} {
		t.Run(c.name, func(t *testing.T) { c.test(t, open(t)) })
	}
}

// ID names a grain of the kind "test.Grain".
func ID(key string) grains.ID { return wire.NewID("test.Grain", key) }

func owner(key string, token uint64) state.Owner {
	return state.Owner{Grain: ID(key), Slot: 7, Token: token}
}

var nameField = state.Field{Number: 1, Name: "name"}

func load(t require.TestingT, p state.Provider, caller state.Owner, fields ...state.Field) []state.Record {
	records, err := p.Load(context.Background(), caller, fields)
	require.NoError(t, err)
	require.Len(t, records, len(fields))

	for _, r := range records {
		require.Equal(t, r.Version == "", r.Value == nil, "a record has a version if, and only if, it has a value: %+v", r)
	}

	return records
}

func save(t require.TestingT, p state.Provider, caller state.Owner, f state.Field, version, value string) string {
	next, err := p.Save(context.Background(), caller, f, state.Record{Version: version, Value: []byte(value)})
	require.NoError(t, err)
	require.NotEmpty(t, next)
	require.NotEqual(t, version, next)
	return next
}

func testEmpty(t *testing.T, p state.Provider) {
	for _, r := range load(t, p, owner("a", 1), nameField, state.Field{Number: 2, Name: "age"}) {
		require.Zero(t, r)
	}
	require.Empty(t, load(t, p, owner("a", 1)))
}

func testSaved(t *testing.T, p state.Provider) {
	caller := owner("a", 1)
	age := state.Field{Number: 2, Name: "age"}
	load(t, p, caller, nameField, age)
	first := save(t, p, caller, nameField, "", "Ada")
	save(t, p, caller, age, "", "36")
	save(t, p, caller, nameField, first, "Ada Lovelace")
	records := load(t, p, owner("a", 2), age, nameField)
	require.Equal(t, "36", string(records[0].Value))
	require.Equal(t, "Ada Lovelace", string(records[1].Value))

	renamed := state.Field{Number: 1, Name: "fullName"}
	require.Equal(t, "Ada Lovelace", string(load(t, p, owner("a", 3), renamed)[0].Value), "a field is known by its number")
}

func testEmptyValue(t *testing.T, p state.Provider) {
	caller := owner("a", 1)
	load(t, p, caller, nameField)
	save(t, p, caller, nameField, "", "")
	require.Equal(t, []byte{}, load(t, p, caller, nameField)[0].Value)
}

func testCleared(t *testing.T, p state.Provider) {
	caller := owner("a", 1)
	load(t, p, caller, nameField)
	version := save(t, p, caller, nameField, "", "Ada")
	cleared, err := p.Save(t.Context(), caller, nameField, state.Record{Version: version})
	require.NoError(t, err)
	require.Empty(t, cleared)
	require.Zero(t, load(t, p, caller, nameField)[0])

	cleared, err = p.Save(t.Context(), caller, nameField, state.Record{})
	require.NoError(t, err, "clearing what is empty")
	require.Empty(t, cleared)

	again := save(t, p, caller, nameField, "", "Grace")
	require.NotEqual(t, version, again, "a version names one value among all that the field ever had")
	require.Equal(t, "Grace", string(load(t, p, caller, nameField)[0].Value))
}

func testCopies(t *testing.T, p state.Provider) {
	caller := owner("a", 1)
	load(t, p, caller, nameField)
	value := []byte("Ada")
	_, err := p.Save(t.Context(), caller, nameField, state.Record{Value: value})
	require.NoError(t, err)
	value[0] = 'X'
	require.Equal(t, "Ada", string(load(t, p, caller, nameField)[0].Value), "the caller's bytes were kept")
}

// trickyKeys are keys that a storage might confuse with each other.
var trickyKeys = []string{"", "a", "A", "a ", " a", "a/b", "a\x00b", "a.b", "a*", "a>", "é", "e\u0301", "日本", "\xff", "'; --", "%", strings.Repeat("k", 512)}

func testNames(t *testing.T, p state.Provider) {
	for _, kind := range []string{"test.Grain", "test.Grain2"} {
		for i, key := range trickyKeys {
			caller := state.Owner{Grain: wire.NewID(kind, key), Slot: i, Token: 1}
			require.Zero(t, load(t, p, caller, nameField)[0], "kind %s, key %q", kind, key)
			save(t, p, caller, nameField, "", kind+key)
		}
	}

	for _, kind := range []string{"test.Grain", "test.Grain2"} {
		for i, key := range trickyKeys {
			caller := state.Owner{Grain: wire.NewID(kind, key), Slot: i, Token: 1}
			require.Equal(t, kind+key, string(load(t, p, caller, nameField)[0].Value), "kind %s, key %q", kind, key)
		}
	}
}

func testLarge(t *testing.T, p state.Provider) {
	caller := owner("a", 1)
	load(t, p, caller, nameField)
	value := bytes.Repeat([]byte{0, 1, 2, 255}, 1<<18)
	_, err := p.Save(t.Context(), caller, nameField, state.Record{Value: value})
	require.NoError(t, err)
	require.True(t, bytes.Equal(value, load(t, p, caller, nameField)[0].Value))
}

func testChanged(t *testing.T, p state.Provider) {
	caller := owner("a", 1)
	load(t, p, caller, nameField)
	first := save(t, p, caller, nameField, "", "Ada")
	save(t, p, caller, nameField, first, "Grace")

	for _, r := range []state.Record{{Value: []byte("X")}, {Version: first, Value: []byte("X")}, {Version: first}, {}} {
		_, err := p.Save(t.Context(), caller, nameField, r)
		require.ErrorIs(t, err, state.ErrChanged, "%+v", r)
	}

	require.Equal(t, "Grace", string(load(t, p, caller, nameField)[0].Value))
}

func testFenced(t *testing.T, p state.Provider) {
	old, successor := owner("a", 3), owner("a", 4)
	load(t, p, old, nameField)
	version := save(t, p, old, nameField, "", "Ada")
	age := state.Field{Number: 2, Name: "age"}
	current := load(t, p, successor, nameField, age)[0]
	require.Equal(t, "Ada", string(current.Value))

	// The successor has saved nothing yet.
	_, err := p.Save(t.Context(), old, nameField, state.Record{Version: version, Value: []byte("late")})
	require.ErrorIs(t, err, state.ErrFenced)
	_, err = p.Save(t.Context(), old, nameField, state.Record{Version: version})
	require.ErrorIs(t, err, state.ErrFenced)
	_, err = p.Load(t.Context(), old, []state.Field{nameField})
	require.ErrorIs(t, err, state.ErrFenced)
	save(t, p, successor, nameField, current.Version, "Grace")

	// A field that was never saved is fenced too.
	_, err = p.Save(t.Context(), old, age, state.Record{Value: []byte("late")})
	require.ErrorIs(t, err, state.ErrFenced)
}

func testRace(t *testing.T, p state.Provider) {
	const rounds = 20
	for token := uint64(1); token <= rounds; token++ {
		old := owner("a", token)
		version := load(t, p, old, nameField)[0].Version
		var saved string
		var lastErr error
		var saves sync.WaitGroup
		started := make(chan struct{})
		saves.Go(func() {
			for n := 0; lastErr == nil; n++ {
				value := fmt.Sprintf("%d by %d", n, token)
				var next string
				next, lastErr = p.Save(context.Background(), old, nameField, state.Record{Version: version, Value: []byte(value)})
				if lastErr == nil {
					version = next
					saved = value
				}

				if n == 0 {
					close(started)
				}
			}
		})

		<-started
		loaded := load(t, p, owner("a", token+1), nameField)[0]
		saves.Wait()
		require.ErrorIs(t, lastErr, state.ErrFenced)
		require.Equal(t, saved, string(loaded.Value), "the last save that succeeded is not what the next owner has loaded")
	}
}

// testModel runs random loads and saves by different owners of a few grains, and compares the results with a map.
func testModel(t *testing.T, p state.Provider) {
	run := 0
	rapid.Check(t, func(t *rapid.T) {
		run++
		type fieldKey struct{ grain, field int }
		stored := map[fieldKey]state.Record{}
		tokens := map[int]uint64{}
		drawField := func() (fieldKey, state.Owner, state.Field) {
			key := fieldKey{rapid.IntRange(0, 1).Draw(t, "grain"), rapid.IntRange(1, 2).Draw(t, "field")}
			return key, state.Owner{Grain: ID(fmt.Sprintf("%d-%d", run, key.grain)), Slot: 2*run + key.grain}, state.Field{Number: uint32(key.field), Name: "f"}
		}

		t.Repeat(map[string]func(*rapid.T){
			"load": func(t *rapid.T) {
				key, caller, _ := drawField()
				caller.Token = rapid.Uint64Range(1, 5).Draw(t, "token")
				records, err := p.Load(context.Background(), caller, []state.Field{{Number: 1, Name: "f"}, {Number: 2, Name: "f"}})
				if caller.Token < tokens[key.grain] {
					require.ErrorIs(t, err, state.ErrFenced)
					return
				}

				require.NoError(t, err)
				for i, r := range records {
					key.field = i + 1
					require.Equal(t, stored[key].Value, r.Value)
					stored[key] = r
				}

				tokens[key.grain] = caller.Token
			},
			"save": func(t *rapid.T) {
				key, caller, f := drawField()
				if tokens[key.grain] == 0 {
					t.Skip("nobody saves before there was a load")
				}

				caller.Token = rapid.Uint64Range(1, tokens[key.grain]).Draw(t, "token")
				r := state.Record{Version: stored[key].Version, Value: rapid.SliceOfN(rapid.Byte(), 0, 4).Draw(t, "value")}
				if rapid.IntRange(0, 3).Draw(t, "clear") == 0 {
					r.Value = nil
				}

				version, err := p.Save(context.Background(), caller, f, r)
				if caller.Token < tokens[key.grain] {
					require.ErrorIs(t, err, state.ErrFenced)
					return
				}

				require.NoError(t, err)
				if r.Value == nil {
					delete(stored, key)
				} else {
					stored[key] = state.Record{Version: version, Value: r.Value}
				}
			},
		})
	})
}
