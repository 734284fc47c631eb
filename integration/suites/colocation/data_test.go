package colocation

import (
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/state"
)

var ada = Profile{
	Name: "Ada <3", Points: 1 << 60, Weight: 0.5, Active: true, Joined: time.Date(1999, 12, 31, 23, 0, 0, 7, time.UTC),
	Address: Address{"Zürich", "8001"}, Likes: map[string]int32{"rioja": 2, "barolo": 1, "merlot": 3}, Tag: "\xff", Hash: "hidden",
}

const adaJSON = `{"name":"Ada <3","points":"1152921504606846976","weight":0.5,"active":true,"joined":"1999-12-31T23:00:00.000000007Z",` +
	`"address":{"town":"Zürich","code":"8001"},"likes":{"barolo":1,"merlot":3,"rioja":2},"tag":"\udcff","hash":"hidden"}`

// layouts are the places where states can be.
var layouts = map[string]func() func(int, *silo.Config){
	"one ledger": func() func(int, *silo.Config) { return func(int, *silo.Config) {} },
	"several ledgers": func() func(int, *silo.Config) {
		return func(_ int, c *silo.Config) { c.Ledgers = 4 }
	},
	"a provider": func() func(int, *silo.Config) {
		shared := &state.Memory{}
		return func(_ int, c *silo.Config) { c.States = shared }
	},
}

// inEachLayout runs a test on four silos, so that not all have each of several ledgers.
func inEachLayout(t *testing.T, test func(*testing.T, *rig, *cluster.Data)) {
	t.Parallel()
	for name, layout := range layouts {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				r := start(t, 4, layout())
				test(t, r, must(r.operator.Data(r.ctx)))
			})
		})
	}
}

func (r *rig) put(d *cluster.Data, record cluster.Record) (cluster.PutResult, error) {
	return d.Put(r.ctx, record, cluster.PutOptions{})
}

func collect(records iter.Seq2[cluster.Record, error]) (all []cluster.Record) {
	for r, err := range records {
		all = append(all, must(r, err))
	}
	return all
}

// lines returns what people see of records.
func lines(records iter.Seq2[cluster.Record, error]) (all []string) {
	for _, r := range collect(records) {
		all = append(all, strings.Join(strings.Fields(fmt.Sprintf("%s %s %s%s", r.Is, r.State, r.Value, r.Problem)), " "))
	}
	return all
}

// fill stores one of everything.
func (r *rig) fill() {
	ctx, member := r.ctx, GetMember(r, "ada")
	must(GetWallet(r, User{"acme", "ada"}).Add(ctx, -7))
	must(GetWallet(r, User{"acme", "zero"}).Add(ctx, 0))

	for _, err := range []error{
		member.Set(ctx, ada), member.Visit(ctx, "home", 2), member.Mail(ctx, "hello", true), SetMemberGreet(ctx, member, grains.Cron("0 6 1 * *")),
		GetMember(r, "gone").Set(ctx, ada), GetMember(r, "gone").Clear(ctx),
		Likes.At(r, "ada").Add(ctx, "rioja", "barolo"), Prices.On(r).Set(ctx, "rioja", 12), Deliver.At(r, "first").Start(ctx, Order{"cork"}),
		Cards.At(r, "ada").Mutate(ctx, func(c *Card, as *crdt.Minter) (*Card, error) {
			return &Card{Phones: c.Phones.Add(as, "555"), Calls: c.Calls.Add(as.Actor, 3)}, nil
		}),
		Best.On(r).Mutate(ctx, func(b *crdt.MaxRegister[int64], _ *crdt.Minter) (*crdt.MaxRegister[int64], error) {
			return b.Set(9), nil
		}),
	} {
		require.NoError(r.t, err)
	}

	time.Sleep(time.Second)
}

func TestGetShowsAllThatIsStored(t *testing.T) {
	inEachLayout(t, func(t *testing.T, r *rig, d *cluster.Data) {
		r.fill()
		for name, want := range map[string][]string{
			"tenants.Wallet/acme,ada": {"txn.State cents -7"},
			"wallet/acme,zero":        {"txn.State cents 0"},
			"wallet/acme,nobody":      nil,
			"Member/gone":             nil,
			"Member/ada": {
				"^grains.State profile " + strings.ReplaceAll(adaJSON, `\`, `\\`),
				`^durable call Mail {"set":"2000-.*","arguments":{"1":"hello","2":true}}`, `^reminder Greet {"set":".*","cron":"0 6 1 \* \*"}`,
				`^grains.Journal visits {"page":"home"}`, `^grains.Journal visits {"page":"home"}`,
			},
			"likes/ada":     {`variable \["barolo","rioja"\]`},
			"prices/":       {`variable \[{"key":"rioja","value":12}\]`},
			"cards/ada":     {`variable {"phones":\["555"\],"calls":3}`},
			"best/":         {"only the application can show"},
			"deliver/first": {`^run {"phase":"running","step":"approved","done":\["pack"\],"started":"2000-.*","data":{"item":"cork"}}`},
		} {
			kind, key, _ := strings.Cut(name, "/")
			got := lines(d.Get(r.ctx, kind, key))
			require.Len(t, got, len(want), "%s: %q", name, got)

			for i := range want {
				require.Regexp(t, want[i], got[i], name)
			}
		}

		for _, err := range d.Get(r.ctx, "Wallet", "acme") {
			require.ErrorContains(t, err, "it must have 2 parts")
		}

		_, err := d.Kind("Purse")
		require.ErrorIs(t, err, grains.ErrNoSuchKind)
	})
}

func TestAnActiveGrainBringsNothingBackThatWasErased(t *testing.T) {
	inEachLayout(t, func(t *testing.T, r *rig, d *cluster.Data) {
		r.fill()
		var reader sync.WaitGroup
		reader.Go(func() {
			for range 100 {
				must(GetMember(r, "ada").Get(r.ctx))
			}
		})

		keys := []cluster.EraseKey{{Kind: "Member", Key: "ada"}, {Kind: "Wallet", Key: "acme,ada"}}
		done, err := d.Erase(r.ctx, keys, cluster.EraseOptions{DropCalls: true})
		reader.Wait()
		require.Len(t, done.Silos, 4, err)
		require.Equal(t, strings.HasSuffix(t.Name(), "provider"), errors.Is(err, cluster.ErrNotErased), err)
		require.Zero(t, must(GetMember(r, "ada").Get(r.ctx)))

		for _, k := range keys {
			require.Empty(t, lines(d.Get(r.ctx, k.Kind, k.Key)))
		}

		require.Len(t, lines(d.Get(r.ctx, "Wallet", "acme,zero")), 1)
		require.EqualValues(t, 1, must(GetWallet(r, User{"acme", "ada"}).Add(r.ctx, 1)))
	})
}

func TestALongJournalIsShownWhole(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const events = 17*64 + 1 // more than one request loads
		r := start(t, 1, func(int, *silo.Config) {})
		require.NoError(t, GetMember(r, "ada").Visit(r.ctx, "home", events))
		all := collect(must(r.operator.Data(r.ctx)).Get(r.ctx, "Member", "ada"))
		require.Len(t, all, events)

		for i, e := range all {
			require.EqualValues(t, i+1, e.Event)
		}
	})
}

func TestKeysAreListedInPages(t *testing.T) {
	inEachLayout(t, func(t *testing.T, r *rig, d *cluster.Data) {
		r.fill()
		var want []string
		for i := range 25 {
			want = append(want, fmt.Sprintf("\xff%02d", i))
			must(GetShop(r, want[i]).Earn(r.ctx, 0))
			require.NoError(t, GetMember(r, want[i]).Set(r.ctx, ada))
			require.NoError(t, Likes.At(r, want[i]).Add(r.ctx, "rioja"))
		}

		for _, kind := range []string{"Shop", "Member", "likes"} {
			var got []string
			for q := (cluster.KeyQuery{Kind: kind, Prefix: "\xff", Limit: 4}); ; {
				page := must(d.Keys(r.ctx, q))
				got = append(got, page.Keys...)
				q.From = page.Next

				if page.Next == "" {
					break
				}

				require.Len(t, page.Keys, 4)
			}

			require.Equal(t, want, got, kind)
		}

		require.Equal(t, []string{"acme,ada", "acme,zero"}, must(d.Keys(r.ctx, cluster.KeyQuery{Kind: "Wallet"})).Keys)
		require.Equal(t, []string{"first"}, must(d.Keys(r.ctx, cluster.KeyQuery{Kind: "saga:deliver"})).Keys)
		if r.configs[0].States == nil {
			require.Empty(t, must(d.Keys(r.ctx, cluster.KeyQuery{Kind: "Member", Prefix: "gone"})).Keys)
		}
	})
}

func TestAnActiveGrainSeesWhatIsPut(t *testing.T) {
	inEachLayout(t, func(t *testing.T, r *rig, d *cluster.Data) {
		r.fill()
		wallet := GetWallet(r, User{"acme", "ada"})
		member := GetMember(r, "ada")
		cents, profile := collect(d.Get(r.ctx, "Wallet", "acme,ada"))[0], collect(d.Get(r.ctx, "Member", "ada"))[0]
		require.Equal(t, cluster.Unchanged, must(r.put(d, profile)).Outcome, "JSON has all of it")
		require.NoError(t, member.Set(r.ctx, ada), "a load at the provider has not made the grain's version stale")

		cents.Value = []byte("100")
		profile.Value = []byte(strings.Replace(adaJSON, "Zürich", "Bern", 1))
		require.Equal(t, cluster.Replaced, must(r.put(d, cents)).Outcome)
		require.Equal(t, cluster.Replaced, must(r.put(d, profile)).Outcome)
		moved := ada
		moved.Address.Town = "Bern"
		require.EqualValues(t, 101, must(wallet.Add(r.ctx, 1)))
		require.Equal(t, moved, must(member.Get(r.ctx)))
		require.Equal(t, 2, strings.Count(r.log.String(), "an administrator puts a state"))
		require.Regexp(t, `grain=tenants.Wallet/acme,ada state=cents was=`+cents.Tag+` .*principal=`, r.log.String())

		_, err := r.put(d, profile)
		require.ErrorIs(t, err, cluster.ErrChanged, "somebody else may have made the same change")
		profile.Value = []byte(adaJSON)
		for _, stale := range []cluster.Record{cents, profile, {Kind: "Wallet", Key: "acme,zero", Tag: cluster.Absent, Value: []byte("1")},
			{Kind: "Member", Key: "gone", State: "profile", Tag: profile.Tag, Value: []byte(adaJSON)}} {
			_, err := r.put(d, stale)
			require.ErrorIs(t, err, cluster.ErrChanged)
		}
		require.EqualValues(t, 101, must(wallet.Add(r.ctx, 0)))
		require.Equal(t, moved, must(member.Get(r.ctx)))

		require.Zero(t, must(GetMember(r, "new").Get(r.ctx)))
		made := must(r.put(d, cluster.Record{Kind: "Member", Key: "new", State: "profile", Tag: cluster.Absent, Value: []byte(`{"name":"Bo"}`)}))
		require.Equal(t, cluster.Created, made.Outcome)
		require.Equal(t, "Bo", must(GetMember(r, "new").Get(r.ctx)).Name)
		_, err = r.put(d, cluster.Record{Kind: "Member", Key: "new", State: "profile", Tag: made.Tag, Value: []byte(`{"name":"Bob"}`)})
		require.ErrorContains(t, err, "the JSON lacks value.points")
	})
}

func TestPutsAndBlocksLoseNoUpdate(t *testing.T) {
	inEachLayout(t, func(t *testing.T, r *rig, d *cluster.Data) {
		const each = 30
		wallet := GetWallet(r, User{"acme", "ada"})
		must(wallet.Add(r.ctx, 0))

		var adders sync.WaitGroup
		adders.Go(func() {
			for range each {
				must(wallet.Add(r.ctx, 1))
			}
		})

		for done := 0; done < each; {
			var cents int64
			record := collect(d.Get(r.ctx, "Wallet", "acme,ada"))[0]
			require.NoError(t, json.Unmarshal(record.Value, &cents))
			record.Value = fmt.Append(nil, cents+1000)

			if _, err := r.put(d, record); err == nil {
				done++
			} else {
				require.ErrorIs(t, err, cluster.ErrChanged)
			}
		}

		adders.Wait()
		require.EqualValues(t, each*1001, must(wallet.Add(r.ctx, 0)))
	})
}

func TestWhatCannotBePutIsRefused(t *testing.T) {
	simulated(t, func(t *testing.T) {
		r := start(t, 1, func(_ int, c *silo.Config) {
			c.MaxMessage = 64 << 10
			c.MaxKey = 100
		})

		d := must(r.operator.Data(r.ctx))
		long := func(n int) string { return strings.Repeat("x", n) }
		for why, record := range map[string]cluster.Record{
			"expected":                      {Kind: "Shop", Value: []byte("true")},
			"has no state":                  {Kind: "Member", State: "nick", Value: []byte("{}")},
			"is a journal":                  {Kind: "Member", State: "visits", Value: []byte("{}")},
			"is not a set, map or register": {Kind: "best", Value: []byte("7")},
			"no decimal number":             {Kind: "Note", Key: "007", Value: []byte("{}")},
			"takes versions 1 to 2":         {Kind: "Note", Key: "7", Version: 3, Value: []byte("{}")},
			"Config.MaxKey":                 {Kind: "Shop", Key: long(101), Value: []byte("1")},
			"the limit is 65536 (Config":    {Kind: "Note", Key: "7", Value: []byte(`{"lines":["` + long(64<<10) + `"]}`)},
		} {
			record.Tag = cluster.Absent
			_, err := r.put(d, record)
			require.ErrorContains(t, err, why)
		}

		require.NotContains(t, r.log.String(), "an administrator puts")
	})
}

func TestAnOldVersionIsMigratedWhenItIsPut(t *testing.T) {
	simulated(t, func(t *testing.T) {
		r := start(t, 1, func(int, *silo.Config) {})
		d := must(r.operator.Data(r.ctx))
		must(r.put(d, cluster.Record{Kind: "Note", Key: "7", Version: 1, Tag: cluster.Absent, Value: []byte(`{"body":"hello"}`)}))
		require.Equal(t, []string{"hello"}, must(GetNote(r, 7).Lines(r.ctx)))

		stored := collect(d.Get(r.ctx, "Note", "7"))[0]
		require.Equal(t, `2 {"lines":["hello"]}`, fmt.Sprintf("%d %s", stored.Version, stored.Value))
	})
}

func TestAMigrationThatPanicsRefusesItsRecord(t *testing.T) {
	simulated(t, func(t *testing.T) {
		r := start(t, 1, func(int, *silo.Config) {})
		_, err := r.put(must(r.operator.Data(r.ctx)), cluster.Record{
			Kind:    "Note",
			Key:     "7",
			Version: 1,
			Tag:     cluster.Absent,
			Value:   []byte(`{"body":"panic"}`),
		})
		require.ErrorContains(t, err, "panicked")
	})
}

func TestTheLaterOfTwoRecordsOfAStateIsPutLater(t *testing.T) {
	simulated(t, func(t *testing.T) {
		r := start(t, 1, func(int, *silo.Config) {})
		var all []cluster.Record
		for i := range 50 {
			all = append(all, cluster.Record{Kind: []string{"Shop", "tenants.Shop"}[i%2], Key: "acme", Value: fmt.Append(nil, i)})
		}

		must(must(r.operator.Data(r.ctx)).Import(r.ctx, all, cluster.PutOptions{Overwrite: true}))
		require.EqualValues(t, 49, must(GetShop(r, "acme").Earn(r.ctx, 0)))
	})
}

func TestADroppedKindIsStillShown(t *testing.T) {
	simulated(t, func(t *testing.T) {
		r := start(t, 1, func(_ int, c *silo.Config) { c.Ledgers = 4 })
		r.fill()
		require.NoError(t, r.restart(0, func(c *silo.Config) { c.Grains = only(false, grouped) }))
		d := must(r.operator.Data(r.ctx))
		record := collect(d.Get(r.ctx, "Wallet", "acme,ada"))[0]
		require.Equal(t, "-7", string(record.Value))

		_, err := r.put(d, record)
		require.ErrorContains(t, err, "no silo hosts")
	})
}

func TestOnlyOperatorsSeeValues(t *testing.T) {
	simulated(t, func(t *testing.T) {
		r := start(t, 1, func(_ int, c *silo.Config) { c.Secret = strings.Repeat("secret", 6) })
		must(r.operator.Data(r.ctx))

		guest := must(cluster.Operate(r.ctx, cluster.Config{
			Silos:   address(0),
			Listen:  "guest:1",
			Network: r.network.Messages,
			Logger:  slog.New(slog.DiscardHandler),
		}, ""))
		defer guest.Close()

		_, err := guest.Data(r.ctx)
		require.ErrorIs(t, err, cluster.ErrNotOperator)
	})
}

func TestABackupShowsWhatGetShows(t *testing.T) {
	inEachLayout(t, func(t *testing.T, r *rig, d *cluster.Data) {
		r.fill()
		dir := t.TempDir()
		must(r.operator.Backup(r.ctx, dir, cluster.BackupOptions{}))
		b := must(cluster.OpenBackup(dir))
		require.Equal(t, d.Kinds(), b.Kinds())

		var want []cluster.Record
		for _, k := range d.Kinds() {
			for _, key := range must(d.Keys(r.ctx, cluster.KeyQuery{Kind: k.Name})).Keys {
				want = append(want, collect(d.Get(r.ctx, k.Name, key))...)
			}
		}

		require.Len(t, want, 12)
		if r.configs[0].States != nil {
			require.Equal(t, []string{"tenants.Member"}, b.Elsewhere)
			want = slices.DeleteFunc(want, func(r cluster.Record) bool { return strings.HasPrefix(r.Is, "grains.") })
		}

		require.ElementsMatch(t, want, collect(b.Records()))
		require.Equal(t, []string{`variable ["barolo","rioja"]`}, lines(b.Records("likes")))
	})
}

func TestAnImportGoesOnWhileASiloDies(t *testing.T) {
	inEachLayout(t, func(t *testing.T, r *rig, d *cluster.Data) {
		var all []cluster.Record
		for i := range 300 {
			all = append(all, cluster.Record{Kind: "Shop", Key: fmt.Sprint(i), Value: fmt.Append(nil, i)},
				cluster.Record{Kind: "Member", Key: fmt.Sprint(i), State: "profile", Value: fmt.Appendf(nil, `{"points":%d}`, i)})
		}

		count := func(results []cluster.PutResult, err error) map[cluster.PutOutcome]int {
			counts := map[cluster.PutOutcome]int{}
			for _, result := range must(results, err) {
				counts[result.Outcome]++
			}
			return counts
		}
		require.Equal(t, map[cluster.PutOutcome]int{cluster.Created: 100}, count(d.Import(r.ctx, all[:100], cluster.PutOptions{})))
		require.GreaterOrEqual(t, strings.Count(r.log.String(), "an administrator puts a state"), 100, "no line is left out")

		must(GetShop(r, "0").Earn(r.ctx, 5))
		r.network.Kill(address(0))

		require.Equal(t, map[cluster.PutOutcome]int{
			cluster.Created:   500,
			cluster.Unchanged: 99,
			cluster.Kept:      1,
		}, count(d.Import(r.ctx, all, cluster.PutOptions{})))

		require.EqualValues(t, 5, must(GetShop(r, "0").Earn(r.ctx, 0)))
		require.Equal(t, map[cluster.PutOutcome]int{cluster.Replaced: 1, cluster.Unchanged: 599},
			count(d.Import(r.ctx, all, cluster.PutOptions{Overwrite: true})))

		for i := range 300 {
			require.EqualValues(t, i, must(GetShop(r, fmt.Sprint(i)).Earn(r.ctx, 0)))
			require.EqualValues(t, i, must(GetMember(r, fmt.Sprint(i)).Get(r.ctx)).Points)
		}
	})
}

// The silo stores all records, and its answer is lost. The application goes on before the administrator notices.
func TestAnImportStoresNoRecordTwice(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		tag     string
		options cluster.PutOptions
	}{
		"no tag":    {},
		"absent":    {tag: cluster.Absent},
		"create":    {"t1", cluster.PutOptions{Create: true}},
		"overwrite": {"t1", cluster.PutOptions{Overwrite: true}},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				r := start(t, 1, func(int, *silo.Config) {})
				d := must(r.operator.Data(r.ctx))
				r.network.Messages.Drop(address(0), "operator:1", true)
				var results []cluster.PutResult
				var err error
				var imports sync.WaitGroup
				imports.Go(func() {
					results, err = d.Import(r.ctx, []cluster.Record{
						{Kind: "Shop", Key: "idle", Tag: c.tag, Value: []byte("10")},
						{Kind: "Shop", Key: "busy", Tag: c.tag, Value: []byte("10")},
						{Kind: "Member", Key: "ada", State: "profile", Tag: c.tag, Value: []byte(adaJSON)},
					}, c.options)
				})

				time.Sleep(time.Second)
				require.EqualValues(t, 15, must(GetShop(r, "busy").Earn(r.ctx, 5)))
				require.NoError(t, GetMember(r, "ada").Clear(r.ctx))
				r.network.Messages.Drop(address(0), "operator:1", false)
				r.network.Messages.Reset("operator:1", address(0))
				imports.Wait()

				require.EqualValues(t, 15, must(GetShop(r, "busy").Earn(r.ctx, 0)))
				require.Zero(t, must(GetMember(r, "ada").Get(r.ctx)))
				require.ErrorIs(t, err, grains.ErrUnknown)
				require.ErrorContains(t, err, "record 1:")

				for i, want := range []cluster.PutOutcome{cluster.Unchanged, cluster.InDoubt, cluster.InDoubt} {
					require.Equal(t, want, results[i].Outcome)
				}
			})
		})
	}
}
