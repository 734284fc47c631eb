package guess

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func id(kind string, key any) wire.ID { return wire.NewID(kind, fmt.Sprint(key)) }

func TestOneBlockTellsThePlanOfTheNext(t *testing.T) {
	t.Parallel()
	type line struct{ Count, Item int }
	for name, block := range map[string]func(n int) (args any, called []wire.ID){
		"a number": func(n int) (any, []wire.ID) { return -n, []wire.ID{id("a", -n)} },
		"a text":   func(n int) (any, []wire.ID) { return fmt.Sprint(n + 1), []wire.ID{id("a", n+1)} },
		"16 bytes": func(n int) (any, []wire.ID) {
			key := [16]byte{byte(n)}
			return key, []wire.ID{id("a", wire.BytesKey(key))}
		},
		"fields in a list": func(n int) (any, []wire.ID) {
			return []*line{{1, n + 1}, nil, {2, n + 2}}, []wire.ID{id("b", n+1), id("b", n+2)}
		},
		"keys of a map": func(n int) (any, []wire.ID) {
			return map[int]uint{n + 1: 5, n + 2: 5}, []wire.ID{id("b", n+1), id("b", n+2)}
		},
		"an amount that equals a key, and a list with the own grain": func(n int) (any, []wire.ID) {
			return struct{ Amount, To any }{11, []int{n, n + 1, n + 2}}, []wire.ID{id("a", n+1), id("a", n+2)}
		},
		"the own key, and a fixed grain": func(n int) (any, []wire.ID) { return nil, []wire.ID{id("b", n), id("a", "fees")} },
	} {
		args, called := block(10)
		r := learn(NewCall(id("a", 10), args), called)
		args, called = block(20)
		require.ElementsMatch(t, called, r.plan(NewCall(id("a", 20), args)), name)
	}
}

// load runs blocks of a method whose argument is a list of keys.
type load struct {
	Method
	now time.Time
	n   int
}

// run says how many of so many blocks had a plan. Without one each takes two tries, and with one a single try, unless vary says otherwise.
func (l *load) run(blocks int, vary func(*Block)) (planned int) {
	for range blocks {
		l.n++
		b := Block{Tries: 2, Committed: true, Called: []wire.ID{id("a", l.n)}}
		if c := NewCall(id("a", 0), []int{l.n}); l.Studied() {
			b.Call, b.Planned = &c, l.Plan(c) != nil
		}
		if b.Planned {
			b.Tries, b.Busy = 1, 2
			planned++
		}
		vary(&b)
		l.Ended(b, func() time.Time { return l.now })
	}
	return planned
}

func TestWhichMethodsGetPlans(t *testing.T) {
	t.Parallel()
	var l load
	for name, vary := range map[string]func(*Block){
		"few blocks run again":         func(b *Block) { b.Tries = 1 + l.n%10/9 },
		"the keys are no arguments":    func(b *Block) { b.Called[0] = id("a", -l.n) },
		"the locks are taken in order": func(b *Block) { b.Called[0] = id("b", l.n) },
	} {
		l = load{}
		require.Zero(t, l.run(1000, vary), name)
		require.False(t, l.Studied(), name)
	}
	l = load{}
	require.Greater(t, l.run(1000, func(*Block) {}), 980)
	many := func(n int) Call { return NewCall(id("a", 1), make([]int, n)) }
	require.Len(t, l.Plan(many(wire.MaxPlan)), wire.MaxPlan)
	require.Nil(t, l.Plan(many(wire.MaxPlan+1)))
	require.LessOrEqual(t, l.run(1000, func(b *Block) { b.Tries, b.Busy = 1, 1 }), 2*round, "one grain alone is busy")
}

func TestPlansThatDoNotHelpAreTriedSeldom(t *testing.T) {
	t.Parallel()
	var l load
	planned := 0
	for range 600 {
		planned += l.run(200, func(b *Block) { b.Tries = 2 })
		l.now = l.now.Add(time.Second)
	}
	require.Less(t, planned, 600*200/50)
	l.now = l.now.Add(longestRest)
	require.Greater(t, l.run(1000, func(*Block) {}), 980)
}
