package omit_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/omit"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

var byText = sim.Config[string]{Type: func(m string) string { return m }}

// flood has node 1 tell news to all. Each node passes it on once, to all others. Meanwhile all chatter.
func flood(nodes machine.NodeID) omit.Scenario[string] {
	return omit.Scenario[string]{Config: byText, Play: func(r *omit.Run[string]) error {
		has := map[machine.NodeID]bool{}
		for id := machine.NodeID(1); id <= nodes; id++ {
			r.AddNode(id, func(env *sim.Env[string]) sim.Handler[string] {
				learn := func(_ machine.NodeID, m string) {
					if m != "news" || has[id] {
						return
					}

					has[id] = true
					r.Reached(id, "news")

					for _, to := range r.Nodes() {
						if to != id {
							env.Send(to, "news")
						}
					}
				}

				if id == 1 {
					env.After(0, func() { learn(0, "news") })
				}

				env.Every(20*time.Millisecond, func() { env.Send(1+id%nodes, "chatter") })
				return sim.HandlerFunc[string](learn)
			})
		}

		r.RunFor(100 * time.Millisecond)
		if len(has) < int(nodes) {
			return fmt.Errorf("%d of %d nodes have the news", len(has), nodes)
		}

		return nil
	}}
}

func ExampleSearch() {
	result, _ := omit.Search(flood(4), 1, omit.Options{Size: 3})
	fmt.Println(result)
	// Output:
	// 17 runs; the outcomes depend on 3 of 32 messages; seed 1 fails without n1>n2/news/1,n1>n3/news/1,n1>n4/news/1: 1 of 4 nodes have the news
}

// A complete graph of n nodes falls apart when n − 1 links are cut, and not before.
func TestFindsTheSmallestCut(t *testing.T) {
	t.Parallel()
	for nodes := 2; nodes <= 5; nodes++ {
		for seed := uint64(1); seed <= 3; seed++ {
			sc := flood(machine.NodeID(nodes))
			result, err := omit.Search(sc, seed, omit.Options{Size: 4})
			require.NoError(t, err)
			c := result.Counterexample
			require.NotNil(t, c)
			require.Len(t, c.Set, nodes-1)
			require.Equal(t, nodes-2, result.Complete)
			require.Equal(t, nodes-1, result.Needed, "one message for each receiver, and no chatter")
			require.Less(t, result.Runs, 150, "five nodes send 45 messages, of which there are 148,995 sets of four")

			set, err := omit.Parse(c.Set.String())
			require.NoError(t, err)
			require.Equal(t, c, omit.Replay(sc, seed, set))
		}
	}
}

// handshake has node 2 take data only after a greeting. Nothing but its memory connects the two.
func handshake(r *omit.Run[string]) error {
	greeted, has := false, false
	r.AddNode(2, func(*sim.Env[string]) sim.Handler[string] {
		return sim.HandlerFunc[string](func(_ machine.NodeID, m string) {
			greeted = greeted || m == "hello"
			if greeted && m == "data" {
				has = true
				r.Reached(2, "data")
			}
		})
	})

	r.AddNode(1, func(env *sim.Env[string]) sim.Handler[string] {
		env.Send(2, "hello")
		env.Every(20*time.Millisecond, func() { env.Send(2, "data") })
		return nil
	})

	r.RunFor(time.Second)
	if !has {
		return errors.New("no data")
	}

	return nil
}

func TestWideSeesWhatANodeRemembers(t *testing.T) {
	t.Parallel()

	sc := omit.Scenario[string]{Config: byText, Play: handshake}
	narrow, err := omit.Search(sc, 1, omit.Options{})
	require.NoError(t, err)
	require.Equal(t, omit.Result{Messages: 51, Needed: 1, Runs: 3, Complete: 2}, narrow)

	wide, err := omit.Search(sc, 1, omit.Options{Wide: true})
	require.NoError(t, err)
	require.Equal(t, 2, wide.Needed, "what came after the outcome is left out")
	require.Equal(t, "n1>n2/hello/1", wide.Counterexample.Set.String())
}

// The search reaches a set by way of messages that the failure may not need.
func TestTheSetIsMinimal(t *testing.T) {
	t.Parallel()

	sc := omit.Scenario[string]{Config: sim.Config[string]{Type: byText.Type, MinDelay: 1, MaxDelay: 1}, Play: func(r *omit.Run[string]) error {
		var got []string
		r.AddNode(2, func(*sim.Env[string]) sim.Handler[string] {
			return sim.HandlerFunc[string](func(_ machine.NodeID, m string) {
				got = append(got, m)
				r.Reached(2, "any")
			})
		})

		r.AddNode(1, func(env *sim.Env[string]) sim.Handler[string] {
			env.Send(2, "first")
			env.Send(2, "second")
			return nil
		})

		r.RunFor(time.Second)
		if !slices.Contains(got, "second") {
			panic("no second")
		}

		return nil
	}}

	result, err := omit.Search(sc, 1, omit.Options{})
	require.NoError(t, err)
	require.Equal(t, "n1>n2/second/1", result.Counterexample.Set.String())
	require.ErrorContains(t, result.Counterexample, "panic: no second")
}

// An omission leaves the ways of other messages, and the randomness of other nodes, as they were.
func TestAnOmissionChangesOnlyWhatFollowsFromIt(t *testing.T) {
	t.Parallel()

	arrivals := func(set omit.Set) (all []time.Duration) {
		require.NoError(t, omit.Replay(omit.Scenario[string]{Config: byText, Play: func(r *omit.Run[string]) error {
			for id := machine.NodeID(1); id <= 3; id++ {
				r.AddNode(id, func(env *sim.Env[string]) sim.Handler[string] {
					env.Every(20*time.Millisecond, func() {
						env.After(time.Duration(env.Rand().IntN(1000)), func() { env.Send(1+id%3, "x") })
					})

					return sim.HandlerFunc[string](func(machine.NodeID, string) {
						env.Append(nil, nil)
						if id == 1 {
							all = append(all, env.Now())
						}
					})
				})
			}

			r.RunFor(time.Second)
			return nil
		}}, 1, set))

		return all
	}
	require.NotEmpty(t, arrivals(nil))
	require.Equal(t, arrivals(nil), arrivals(omit.Set{{From: 1, To: 2, Type: "x", N: 1}}))
}

func TestWhatCannotBeSearched(t *testing.T) {
	t.Parallel()

	search := func(play func(*omit.Run[string]) error, o omit.Options) (omit.Result, error) {
		return omit.Search(omit.Scenario[string]{Config: byText, Play: play}, 1, o)
	}
	_, err := search(func(r *omit.Run[string]) error {
		r.Lossy(false)
		return handshake(r)
	}, omit.Options{})
	require.ErrorIs(t, err, omit.ErrNoLineage)

	nodes := machine.NodeID(2)
	_, err = search(func(r *omit.Run[string]) error {
		nodes++
		return flood(nodes).Play(r)
	}, omit.Options{})
	require.ErrorIs(t, err, omit.ErrUnsteady)

	_, err = search(handshake, omit.Options{Size: -1})
	require.ErrorContains(t, err, "negative")

	result, err := search(func(*omit.Run[string]) error { return errors.New("broken") }, omit.Options{})
	require.NoError(t, err)
	require.EqualError(t, result.Counterexample, "seed 1 fails without any omission: broken")

	result, err = search(flood(5).Play, omit.Options{Size: 3, Runs: 7})
	require.NoError(t, err)
	require.Equal(t, []int{7, 1}, []int{result.Runs, result.Complete})
	require.ErrorContains(t, omit.Replay(flood(3), 1, omit.Set{{From: 1, To: 2, Type: "news", N: 9}}), "sends no message n1>n2/news/9")
}

func TestNames(t *testing.T) {
	t.Parallel()

	set := omit.Set{{From: 1, To: 20, Type: "*a/b, 'c'", N: 3}, {From: 2, To: 1, Type: "ack", N: 1}}
	read, err := omit.Parse(set.String())
	require.NoError(t, err)
	require.Equal(t, set, read)
	require.NotContains(t, set.String(), "'", "it is put between quotes for a shell")

	for _, bad := range []string{"x", "n1>n2/ack", "n1>n2/ack/0", "n1>n2/%/1", "n1>n2/ack/1,", "n99999999999999999999>n2/ack/1"} {
		_, err := omit.Parse(bad)
		require.ErrorContains(t, err, "is not the name of a message", bad)
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	omit.Check(t, 3, flood(4), omit.Options{Size: 2})
}
