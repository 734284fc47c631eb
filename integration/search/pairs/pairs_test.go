package pairs_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/state"
	club "github.com/martinelli-go/martinelli/integration/internal/club/v1"
)

var seed = flag.Uint64("seed", 1, "of TestPairs")

// world is a cluster with the application club, and the model of what that has stored.
type world struct {
	*site
	*rand.Rand
	model
	second bool     // the build that runs
	made   int      // names
	odd    []string // the key whose migration fails, if there is one

	client   *cluster.Client
	operator *cluster.Operator
	feed     fed
}

// events may concern one person more than the others.
var events = map[string]func(w *world, key string){
	"migrate": (*world).migrate, "roll back": (*world).rollBack, "restore": (*world).restore, "import": (*world).importToNewKey,
	"delete": (*world).remove, "erase": (*world).erase, "move by load": (*world).moveByLoad, "crash": (*world).crash,
}

// The events follow each other in every order of two, and each meets every feature.
func TestPairs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		provider := state.ByKind(map[string]state.Provider{"": state.Ledger, "club.Cart": &state.Memory{}})
		w := &world{
			site: newSite(t, 2, silo.Config{Grains: club.Grains(), States: provider, BalanceEvery: time.Second}),
			Rand: rand.New(rand.NewPCG(*seed, 0)), model: model{},
		}

		w.start(w.all()...)
		w.connect()
		defer w.disconnect()

		type pair struct{ first, second string }
		reached := map[pair]bool{}
		order := w.everyPair(slices.Sorted(maps.Keys(events)))
		all := slices.Sorted(maps.Keys(features))
		for n, event := range order {
			key := w.somebody()
			isOwed := func(feature string) bool {
				return !reached[pair{feature, event}] && !slices.Contains(order[n+1:], event)
			}
			if isOwed("sagas") { // a run starts once
				key = w.newPerson()
			}

			for _, feature := range all {
				if w.IntN(3) == 0 || isOwed(feature) {
					w.use(key, feature)
				}
				if w.model[key].has(feature) {
					reached[pair{feature, event}] = true
				}
			}

			t.Logf("%s %s of %s", time.Now().Format(time.TimeOnly), event, key)
			events[event](w, key)
			if n > 0 {
				reached[pair{order[n-1], event}] = true
			}

			w.pass(time.Duration(w.IntN(4)) * 2 * time.Minute)
			w.compare()
		}

		w.migrate("")
		w.pass(club.Wait + 2*slack)
		w.compare()
		require.Len(t, reached, len(events)*(len(features)+len(events)))
	})
}

// everyPair returns a random list in which each name follows each name once. It is Hierholzer's walk over all edges of a graph.
func (w *world) everyPair(names []string) (list []string) {
	next := map[string][]int{}
	for _, name := range names {
		next[name] = w.Perm(len(names))
	}

	for path := []string{names[w.IntN(len(names))]}; len(path) > 0; {
		if last := path[len(path)-1]; len(next[last]) > 0 {
			path = append(path, names[next[last][0]])
			next[last] = next[last][1:]
		} else {
			list = append(list, last)
			path = path[:len(path)-1]
		}
	}

	return list
}

func (w *world) connect() {
	var err error
	config := w.clientConfig()
	config.Grains = club.Shared()
	w.client, err = w.config.Network.Connect(w.Context(), config)
	require.NoError(w, err)
	config.Listen = "operator:1"
	w.operator, err = cluster.Operate(w.Context(), config, "")
	require.NoError(w, err)
}

func (w *world) disconnect() {
	require.NoError(w, w.client.Close())
	require.NoError(w, w.operator.Close())
}

func (w *world) pass(d time.Duration) { w.config.Network.Advance(d + 3*time.Second) }

// unique returns a text that no file has by chance, and that no compression shortens.
func (w *world) unique() string { return fmt.Sprintf("%016x", w.Uint64()) }

func (w *world) newPerson() string {
	key := w.unique()
	w.model[key] = person{}
	return key
}

func (w *world) keys() []string { return slices.Sorted(maps.Keys(w.model)) }

func (w *world) somebody() string {
	if len(w.model) < 3 || w.IntN(8) == 0 {
		return w.newPerson()
	}
	return w.keys()[w.IntN(len(w.model))]
}

// use writes to all fields of a feature. A name ends with its person's key, so a search for that finds both.
func (w *world) use(key, feature string) {
	for _, field := range features[feature] {
		w.made++
		name := fmt.Sprint("No", w.made, " ", key)
		switch {
		case field == "letter":
			require.NoError(w, club.Letters.At(w.client, key).Publish(w.Context(), name))
		case isAtProvider(field):
			require.NoError(w, club.GetCart(w.client, key).Write(w.Context(), field, name))
		default:
			require.NoError(w, club.GetMember(w.client, key).Write(w.Context(), field, name))
		}

		w.model[key].write(field, name)
		if field == "letter" || field == "welcomed" { // until it is delivered and that is noted, or the run has begun to wait
			time.Sleep(time.Second)
		}
	}
}

func (w *world) data() *cluster.Data {
	d, err := w.operator.Data(w.Context())
	require.NoError(w, err)
	return d
}

// within returns a context for one step.
func (w *world) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(w.Context(), d)
	w.Cleanup(cancel)
	return ctx
}
