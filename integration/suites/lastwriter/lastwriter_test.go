package lastwriter

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

var placeNames = slices.Sorted(maps.Keys(places))

// office is two linked regions under simulated time.
type office struct {
	*graintest.Regions
	t      *testing.T
	eu, us *graintest.Cluster
	forms  int
}

func inOffice(t *testing.T, config graintest.Config, test func(o *office)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		config.Grains = Grains()
		r := graintest.StartRegions(t, config, "eu", "us")
		test(&office{Regions: r, t: t, eu: r.Region("eu"), us: r.Region("us")})
	})
}

// newForms returns forms whose record "old" both regions have.
func (o *office) newForms(n int) (forms []string) {
	for range n {
		o.forms++
		forms = append(forms, fmt.Sprint(o.forms))
		require.NoError(o.t, Records.At(o.eu, fmt.Sprint(o.forms)).Set(o.t.Context(), "old", Record{}))
	}

	o.eu.Advance(5 * time.Second)
	return forms
}

// converge heals the cut, and returns what each form shows in both regions.
func (o *office) converge(forms ...string) (shown []map[string]string) {
	o.Heal()
	o.eu.Advance(5 * time.Second)

	for _, form := range forms {
		values := o.read(o.eu, form)
		require.Equal(o.t, values, o.read(o.us, form))
		shown = append(shown, values)
	}

	return shown
}

func (o *office) read(p variable.Place, form string) map[string]string {
	values := map[string]string{}
	for name, place := range places {
		value, err := place.read(o.t.Context(), p, form)
		require.NoError(o.t, err)
		values[name] = value
	}

	return values
}

// A save is one transaction. It writes its name to some places, and may write a place several times.
type save struct {
	name   string
	places []string
	pause  time.Duration // after each write
	clerks bool          // each write is made by another grain
}

func (s save) run(ctx context.Context, c *graintest.Cluster, form string) error {
	return txn.Atomic(ctx, c, func(ctx context.Context) (err error) {
		for i, place := range s.places {
			value := s.name
			if slices.Contains(s.places[i+1:], place) {
				value = fmt.Sprint("~replaced ", i) // it sorts last, so it would win a tie
			}

			if s.clerks {
				err = GetClerk(c, fmt.Sprint(form, s.name, i)).Write(ctx, form, place, value)
			} else {
				err = places[place].write(ctx, c, form, value)
			}

			if err != nil {
				return err
			}

			time.Sleep(s.pause)
		}

		return nil
	})
}

func randomSave(r *rand.Rand, name string) save {
	s := save{name: name, pause: []time.Duration{0, 1, time.Millisecond}[r.IntN(3)], clerks: r.IntN(3) == 0}
	for range 1 + r.IntN(8) {
		s.places = append(s.places, placeNames[r.IntN(len(placeNames))])
	}
	return s
}

// explained reports whether the saves, made one after another in some order, leave these values.
func explained(saves []save, values map[string]string) bool {
	// A save can be the last one if all its places show its name. Those places then tell nothing about the others.
	values, saves = maps.Clone(values), slices.Clone(saves)
	for len(saves) > 0 {
		last := slices.IndexFunc(saves, func(s save) bool {
			return !slices.ContainsFunc(s.places, func(place string) bool {
				value, open := values[place]
				return open && value != s.name
			})
		})
		if last < 0 {
			return false
		}

		for _, place := range saves[last].places {
			delete(values, place)
		}

		saves = slices.Delete(saves, last, last+1)
	}

	return true
}

// Transactions overlap in each region and between the regions. Without pauses their timestamps are equal.
func TestConcurrentTransactionsWinWhole(t *testing.T) {
	for name, config := range map[string]graintest.Config{"one ledger": {Silos: 3}, "several ledgers": {Silos: 3, Ledgers: 2}} {
		t.Run(name, func(t *testing.T) {
			inOffice(t, config, func(o *office) {
				forms := o.newForms(40)
				saves := make([][]save, len(forms))
				for i, form := range forms {
					if i == len(forms)/2 { // from here on, no region hears of the other's transactions
						o.Cut("us")
					}

					r := rand.New(rand.NewPCG(uint64(i), 0))
					var running sync.WaitGroup
					for j := range 2 + r.IntN(4) {
						s := randomSave(r, fmt.Sprint("save ", j))
						c := []*graintest.Cluster{o.eu, o.us}[j%2]
						saves[i] = append(saves[i], s)
						running.Go(func() { assert.NoError(o.t, s.run(o.t.Context(), c, form)) })
					}

					running.Wait()
				}

				for i, values := range o.converge(forms...) {
					assert.True(o.t, explained(saves[i], values), "form %d shows %q after %+v", i, values, saves[i])
				}
			})
		})
	}
}

// Both regions write all places at the same instant, in opposite orders, and each writes one place twice.
func TestEqualTimestampsHaveOneWinner(t *testing.T) {
	inOffice(t, graintest.Config{}, func(o *office) {
		forms := o.newForms(len(placeNames))
		o.Cut("us")
		var saves [][]save
		for i, form := range forms {
			backward := slices.Clone(placeNames)
			slices.Reverse(backward)
			eu := save{name: "eu", places: append(slices.Clone(placeNames), placeNames[i])}
			us := save{name: "us", places: append(backward, backward[i])}
			var running sync.WaitGroup
			running.Go(func() { assert.NoError(o.t, eu.run(o.t.Context(), o.eu, form)) })
			running.Go(func() { assert.NoError(o.t, us.run(o.t.Context(), o.us, form)) })
			running.Wait()
			saves = append(saves, []save{eu, us})
		}

		for i, values := range o.converge(forms...) {
			assert.True(o.t, explained(saves[i], values), "form %d shows %q", i, values)
		}
	})
}

// Equal timestamps must not be decided by the values, whose order differs from place to place.
func TestValuesDecideNoTie(t *testing.T) {
	inOffice(t, graintest.Config{Silos: 3}, func(o *office) {
		ctx := o.t.Context()
		form := o.newForms(1)[0]
		o.Cut("us")

		var running sync.WaitGroup
		for n := range 12 {
			running.Go(func() {
				s := []*graintest.Cluster{o.eu, o.us}[n%2].Silo(n % 3)
				assert.NoError(o.t, txn.Atomic(ctx, s, func(ctx context.Context) (err error) {
					for i, name := range placeNames {
						sign := []string{"+", "-"}[n>>(i%4)&1]
						err = errors.Join(err, places[name].write(ctx, s, form, fmt.Sprint(sign, n)))
					}
					return err
				}))
			})
		}

		running.Wait()
		values := o.converge(form)[0]
		for _, value := range values {
			require.Equal(o.t, values["title"][1:], value[1:], values)
		}
	})
}

// While a transaction runs, another one commits a later write to one of its places. The ledger must stamp the first above that.
// A transaction in the other region lies between the two.
func TestAnOvertakenTransactionWinsWhole(t *testing.T) {
	inOffice(t, graintest.Config{}, func(o *office) {
		ctx := o.t.Context()
		forms := o.newForms(len(placeNames))
		o.Cut("us")

		var saves [][]save
		for i, form := range forms {
			slow := save{name: "slow", places: placeNames}
			remote := save{name: "remote", places: placeNames}
			fast := save{name: "fast", places: placeNames[i : i+1]}
			overtake := sync.OnceValue(func() error {
				time.Sleep(time.Millisecond)
				err := remote.run(ctx, o.us, form)
				time.Sleep(time.Millisecond)
				return errors.Join(err, fast.run(ctx, o.eu, form))
			})
			require.NoError(o.t, txn.Atomic(ctx, o.eu, func(ctx context.Context) error {
				return errors.Join(slow.run(ctx, o.eu, form), overtake())
			}))

			saves = append(saves, []save{slow, remote, fast})
		}

		for i, values := range o.converge(forms...) {
			assert.True(o.t, explained(saves[i], values), "overtaken at %s: %q", placeNames[i], values)
			assert.Equal(o.t, "slow", values[placeNames[i]], "in its region, the later commit wins")
		}
	})
}

// A removal is a write like any other.
func TestRemovalsWinWithTheirTransaction(t *testing.T) {
	inOffice(t, graintest.Config{}, func(o *office) {
		ctx := o.t.Context()
		form := o.newForms(1)[0]
		o.Cut("us")

		require.NoError(o.t, txn.Atomic(ctx, o.eu, func(in context.Context) error {
			fields := Fields.At(o.eu, form)
			err := errors.Join(fields.Set(in, "a", "eu"), fields.Remove(in, "a"), fields.Remove(in, "b"), fields.Set(in, "b", "eu"))
			time.Sleep(time.Millisecond)
			err = errors.Join(err, save{name: "us", places: []string{"key a", "key b", "title"}}.run(ctx, o.us, form))
			time.Sleep(time.Millisecond)

			return errors.Join(err, Titles.At(o.eu, form).Set(in, "eu"))
		}))

		values := o.converge(form)[0]
		require.Equal(o.t, []string{"", "eu", "eu"}, []string{values["key a"], values["key b"], values["title"]})
	})
}

// A change names the earlier changes of its transaction by their bytes, which a new timestamp alters.
func TestATransactionRemovesWhatItHasAddedBesideARegister(t *testing.T) {
	inOffice(t, graintest.Config{}, func(o *office) {
		ctx := o.t.Context()
		sheet := Sheets.At(o.eu, "form")

		changes := []func(s *Sheet, as *crdt.Minter) (*Sheet, error){
			func(s *Sheet, as *crdt.Minter) (*Sheet, error) {
				return &Sheet{Name: s.Name.Set(crdt.DraftTime, as.Actor, "name"), Labels: s.Labels.Add(as, "first", "kept")}, nil
			},
			func(s *Sheet, as *crdt.Minter) (*Sheet, error) {
				labels := s.Labels.Remove("first")
				labels.Join(s.Labels.Add(as, "second"))
				return &Sheet{Labels: labels}, nil
			},
			func(s *Sheet, as *crdt.Minter) (*Sheet, error) {
				return &Sheet{Cells: s.Cells.Set(crdt.DraftTime, as.Actor, "a", "cell"), Labels: s.Labels.Remove("second")}, nil
			},
		}
		require.NoError(o.t, txn.Atomic(ctx, o.eu, func(ctx context.Context) (err error) {
			for _, change := range changes {
				err = errors.Join(err, sheet.Mutate(ctx, change))
			}
			return err
		}))

		o.converge("form")
		s, err := Sheets.At(o.us, "form").Value(ctx)
		require.NoError(o.t, err)
		require.Equal(o.t, []string{"kept"}, slices.Collect(s.Labels.All()))
		require.Equal(o.t, s.Name.Timestamp(), s.Cells.MaxTimestamp())
	})
}
