package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/state"
)

// progress is a line of the answer to a search.
type progress struct {
	Waiting                   bool
	Searched, Unread          int
	Last, Problem, End, Error string
	Match                     *struct {
		Key  string
		More int
		Hits []struct{ Excerpts []struct{ Path, Text string } }
	}
}

func linesOf(answer string) (all []progress) {
	for line := range strings.Lines(answer) {
		var p progress
		if err := json.Unmarshal([]byte(line), &p); err != nil {
			panic(err)
		}
		all = append(all, p)
	}

	return all
}

// search returns the keys that match, and the last line. more has further parameters.
func (r *rig) search(kind, text, more string) (keys []string, last progress) {
	r.t.Helper()

	for _, last = range linesOf(r.text("search?kind=" + kind + "&text=" + url.QueryEscape(text) + more)) {
		if last.Match != nil {
			keys = append(keys, last.Match.Key)
		}
	}

	return keys, last
}

// finds checks a search that reads everything.
func (r *rig) finds(kind, text string, keys ...string) {
	r.t.Helper()

	found, last := r.search(kind, text, "")
	require.Equal(r.t, keys, found, "%s in %s", text, kind)
	require.Equal(r.t, "done", last.End, last.Error)
	require.Zero(r.t, last.Unread, last.Problem)
}

// inMemory returns the metrics of all silos that count active grains and variables of the application.
func (r *rig) inMemory() (all []string) {
	gauges := regexp.MustCompile(`(?m)^martinelli_(activations|variables_active)\{.*(helpdesk|contacts).* [1-9].*$`)
	for _, s := range r.silos {
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
		all = append(all, gauges.FindAllString(w.Body.String(), -1)...)
	}

	return all
}

// each calls do for the numbers below n, concurrently.
func each(t *testing.T, n int, do func(i int) error) {
	var all errgroup.Group
	all.SetLimit(256)

	for i := range n {
		all.Go(func() error { return do(i) })
	}

	require.NoError(t, all.Wait())
}

func TestASearchFindsValuesHoweverTheyAreTyped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, 4, func(_ int, c *silo.Config) { c.IdleAfter = 10 * time.Second })
		for key, contact := range map[string]Contact{
			"":      {Name: "Nobody"},
			"ada":   {Email: "Ada@Example.com", Name: "Ada Lovelace", Phones: map[string]string{"office": "+44 20 7946"}},
			"adam":  {Email: "adam@example.com", Name: `"Adam" <Smith>`, Plan: Business},
			"jose":  {Name: "Jose\u0301 Straße"},
			"sofia": {Name: "ΣΟΦΟΣ 山田太郎 Ｗｉｄｅ"},
			"wordy": {Name: strings.Repeat("ä ", 1000) + "needle"},
		} {
			require.NoError(t, Contacts.At(r, key).Set(r.ctx, contact))
			require.NoError(t, GetSubscription(r, key).Open(r.ctx, contact, Normal))
		}
		require.NotEmpty(t, r.inMemory())
		time.Sleep(2 * time.Minute)
		require.Empty(t, r.inMemory())

		for _, kind := range []string{"Subscription", "contacts"} {
			r.finds(kind, " ADA@example.COM ", "ada")
			r.finds(kind, "example.com", "ada", "adam")
			r.finds(kind, "lace example", "ada")
			r.finds(kind, "lovelace smith")
			r.finds(kind, `"adam" <smith>`, "adam")
			r.finds(kind, "JOS\u00c9 STRASSE", "jose")
			r.finds(kind, "σοφος 太郎 wide", "sofia")
			r.finds(kind, "office 7946", "ada")
			r.finds(kind, "sofia", "sofia")
			r.finds(kind, "nobody", "")
			r.finds(kind, "email")
			r.finds(kind, "null")

			answer := r.text("search?text=needle&kind=" + kind)
			require.Regexp(t, `"path":"name","text":"…[ä ]+needle"`, answer)
			require.Less(t, len(answer), 2000)
		}
		require.Empty(t, r.inMemory(), "a search activates nothing")

		large := Contact{Name: strings.Repeat("-", 300_000) + "haystack"} // It fills a page.
		require.NoError(t, Contacts.At(r, "b").Set(r.ctx, large))
		require.NoError(t, GetSubscription(r, "b").Open(r.ctx, large, Normal))
		for _, kind := range []string{"Subscription", "contacts"} {
			r.finds(kind, "haystack", "b")
			r.finds(kind, "needle", "wordy")
		}

		require.NoError(t, Contacts.Delete(r.ctx, r, "ada"))
		r.finds("contacts", "example.com", "adam")
	})
}

func TestASearchMatchesEachEntryByItself(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		for i := range 8 {
			require.NoError(t, Tickets.At(r, "ada").Set(r.ctx, fmt.Sprint(i), Ticket{Title: "printer", Cost: Cost{int64(7700 + i)}}))
		}
		require.NoError(t, Tickets.At(r, "ada").Set(r.ctx, "9", Ticket{Title: "scanner"}))
		require.NoError(t, Refund.At(r, "run").Start(r.ctx, Payout{"DE89"}))

		r.finds("tickets", "printer 7703", "ada")
		r.finds("tickets", "printer scanner")
		require.Contains(t, r.text("search?kind=tickets&text=printer"), `"more":3`)
		r.finds("saga:refund", "de89", "run")
		r.finds("saga:refund", "phase")

		for _, wrong := range []string{"text=", "text=...", "text=a&limit=0", "text=a&limit=1001", "text=a&limit=x", "text=" + strings.Repeat("a", 1001)} {
			r.expect(http.StatusBadRequest, "search?kind=tickets&"+wrong, "")
		}
		r.expect(http.StatusBadRequest, "search?kind=nothing&text=a", "")
	})
}

// viewer calls onLine after each line of an answer.
type viewer struct {
	*httptest.ResponseRecorder
	onLine func()
}

func (v viewer) Flush() { v.onLine() }

// view makes a request until its end, or that of ctx.
func (r *rig) view(ctx context.Context, path string, onLine func()) []progress {
	q := httptest.NewRequestWithContext(ctx, "GET", "http://localhost/live/api/"+path, nil)
	q.RemoteAddr = "127.0.0.1:50000"
	w := viewer{httptest.NewRecorder(), onLine}
	r.page.ServeHTTP(w, q)

	return linesOf(w.Body.String())
}

func TestASearchOfManyPages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const customers = 2400
		r := start(t, 4, func(_ int, c *silo.Config) {
			c.Ledgers = 2
			c.IdleAfter = 10 * time.Second
		})
		var all []string
		for i := range customers {
			all = append(all, fmt.Sprintf("customer-with-a-long-key-%04d", i))
		}
		store := func(i int) error { return Contacts.At(r, all[i]).Set(r.ctx, Contact{Plan: Free}) }
		each(t, customers, store)
		each(t, customers, func(i int) error { return GetSubscription(r, all[i]).Open(r.ctx, Contact{Plan: Free}, Normal) })
		time.Sleep(time.Minute)
		each(t, customers/7, func(i int) error { return store(7 * i) }) // Some variables are in memory, and some are not.

		findsAll := func(kind string) {
			found, last := r.search(kind, "free", "&limit=1000")
			for last.End == "limit" {
				var more []string
				more, last = r.search(kind, "free", "&limit=1000&after="+last.Last)
				found = append(found, more...)
			}
			require.Equal(t, "done", last.End, last.Error)
			require.Equal(t, all, found)

			_, last = r.search(kind, "business", "")
			require.Equal(t, customers, last.Searched)
		}
		findsAll("contacts")
		findsAll("Subscription")

		found, last := r.search("contacts", "free", "")
		require.Equal(t, all[:100], found)
		require.Equal(t, "limit", last.End)

		t.Log("a search ends when its viewer leaves")
		ctx, leave := context.WithCancel(r.ctx)
		lines := r.view(ctx, "search?kind=contacts&text=business", leave)
		require.Len(t, lines, 1)
		require.Less(t, lines[0].Searched, customers/2)

		t.Log("a third search waits for one of two others")
		var others sync.WaitGroup
		for range 2 {
			others.Go(func() { r.view(r.ctx, "search?kind=contacts&text=business", func() { time.Sleep(time.Second) }) })
		}
		synctest.Wait()
		lines = r.view(r.ctx, "search?kind=contacts&text=business", func() {})
		others.Wait()
		require.True(t, lines[0].Waiting)
		require.Equal(t, progress{Searched: customers, Last: all[customers-1], End: "done"}, lines[len(lines)-1])

		t.Log("the other replicas stand in for a dead silo")
		r.network.Kill("silo-3:7000")
		findsAll("contacts")
		time.Sleep(time.Minute)
		findsAll("Subscription")
	})
}

func TestASearchAtAProviderNamesTheKeyThatItCannotRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		provider := new(state.Memory)
		r := start(t, 3, func(_ int, c *silo.Config) {
			c.States = provider
			c.IdleAfter = 10 * time.Second
		})
		for _, key := range []string{"a", "b", "c", "d", "e", "f"} {
			require.NoError(t, GetCustomer(r, key).Rename(r.ctx, "Customer "+key+key))
		}
		must(GetCustomer(r, "g").Credit(r.ctx, 4711))
		time.Sleep(time.Minute)

		r.finds("Customer", "EE", "e")
		r.finds("Customer", "4711", "g")
		require.Empty(t, r.inMemory())

		var hanging sync.WaitGroup
		hanging.Go(func() { _ = GetCustomer(r, "b").Rename(r.ctx, Stubborn) }) // It times out.
		synctest.Wait()
		found, last := r.search("Customer", "ee", "")
		require.Equal(t, []string{"e"}, found)
		require.Equal(t, 1, last.Unread)
		require.Contains(t, last.Problem, `"b"`)

		hanging.Wait()
		time.Sleep(3 * time.Minute)
	})
}

// A variable that another silo hands over arrives as a new one does.
func TestASearchFindsTheVariablesThatArriveMeanwhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const customers = 2400
		r := start(t, 1, func(int, *silo.Config) {})
		each(t, customers, func(i int) error {
			return Contacts.At(r, fmt.Sprintf("customer-with-a-long-key-%04d", i)).Set(r.ctx, Contact{})
		})

		late := []string{"customer-with-a-long-key-1500b", "customer-with-a-long-key-2300b", "z"}
		arrive := sync.OnceFunc(func() {
			each(t, len(late), func(i int) error { return Contacts.At(r, late[i]).Set(r.ctx, Contact{Name: "late"}) })
		})

		var found []string
		lines := r.view(r.ctx, "search?kind=contacts&text=late", arrive)
		for _, line := range lines {
			if line.Match != nil {
				found = append(found, line.Match.Key)
			}
		}
		require.Equal(t, late, found)
		require.Equal(t, customers+len(late), lines[len(lines)-1].Searched)

		require.JSONEq(t, `[{"kind":"contacts","keys":[],"more":true}]`, r.text("key?key=customer"), "it has not looked at all keys")
	})
}

func TestASearchFailsIfTheSilosThatAreUpLackItsKind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		provider := new(state.Memory)
		r := start(t, 4, func(i int, c *silo.Config) {
			c.States = provider
			if i < 3 {
				c.Rules = nil
				c.Grains = slices.DeleteFunc(c.Grains, func(k grains.Kind) bool { return k.Name() == "mottos" || k.Name() == "helpdesk.Customer" })
			}
		})
		require.NoError(t, GetCustomer(r.silos[3], "ada").Rename(r.ctx, "Lovelace"))
		r.finds("Customer", "lovelace", "ada")

		_, last := r.search("mottos", "lovelace", "")
		require.Equal(t, "error", last.End)
		require.Contains(t, last.Error, "may have all replicas")

		r.network.Kill("silo-3:7000")
		time.Sleep(time.Minute)

		_, last = r.search("Customer", "lovelace", "")
		require.Equal(t, "error", last.End)
		require.Contains(t, last.Error, "no running silo hosts")
	})
}

func TestAnIDLeadsToItsRecords(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		for _, id := range []string{"user:1", "user:10"} {
			require.NoError(t, Contacts.At(r, id).Set(r.ctx, Contact{Name: "Ada"}))
			require.NoError(t, GetCustomer(r, id).Rename(r.ctx, "Ada"))
			require.NoError(t, Refund.At(r, id).Start(r.ctx, Payout{"DE89"}))
			must(Attachments.At(r, id+"/photo").Put(r.ctx, strings.NewReader("bytes"), files.Options{}))
		}

		found := map[string][]string{}
		for _, of := range get[[]struct {
			Kind string
			Keys []string
		}](r, "key?key=user:1") {
			found[of.Kind[strings.LastIndexAny(of.Kind, ".:")+1:]] = of.Keys
		}

		require.Equal(t, map[string][]string{"contacts": {"user:1"}, "Customer": {"user:1"}, "refund": {"user:1"}, "attachments": {"user:1/photo"}}, found)
		require.JSONEq(t, `[]`, r.text("key?key=user:2"))
		r.expect(http.StatusBadRequest, "key", "")
	})
}

func TestFormsOfferConstants(t *testing.T) {
	onThreeSilos(t, func(t *testing.T, r *rig) {
		const plans = `"constants":[{"name":"Free","value":"free"},{"name":"Business","value":"business"}]`
		const priorities = `"constants":[{"name":"Normal","value":"0"},{"name":"Urgent","value":"1"}]`

		kinds := r.text("kinds")
		require.Equal(t, 3, strings.Count(kinds, plans), "a field in a state, in a register and in an argument")
		require.Equal(t, 2, strings.Count(kinds, priorities), "a register and an argument")
	})
}

func TestAFailingDurableCallShowsItsErrorAndAttempts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		settings := []silo.Live{everything, {Loopback: true, Values: true, Keys: true}, {Loopback: true, Values: true}, {Loopback: true, Keys: true}}
		r := start(t, len(settings), func(i int, c *silo.Config) { c.Live = settings[i] })
		for i := range 8 { // They are on several silos.
			require.NoError(t, GetSubscription(r, fmt.Sprint(i)).Charge(r.ctx, fmt.Sprint("card ", i)))
		}
		time.Sleep(20 * time.Second)

		list := "reminders?kind=Subscription&list=" + url.QueryEscape(get[[]struct{ List string }](r, "reminders")[0].List)
		for i, showsErrors := range []bool{true, true, false} {
			r.page = r.silos[i].Handler()
			page := get[struct {
				Rows     []struct{ Key string }
				Attempts []struct {
					Failed      int
					Error, Note string
					Next        time.Time
				}
			}](r, list)

			require.Len(t, page.Rows, 8)
			for at, row := range page.Rows {
				attempts := page.Attempts[at]
				require.Equal(t, 5, attempts.Failed, "after 0, 1, 3, 7 and 15 seconds")
				require.True(t, attempts.Next.After(time.Now()))
				require.Equal(t, showsErrors, strings.Contains(attempts.Error, "declined card "+row.Key), attempts.Error)
				require.Equal(t, showsErrors, attempts.Note == "")
			}
		}
		require.NotContains(t, r.text(list), "declined")

		r.page = r.silos[3].Handler()
		for _, path := range []string{list, "search?kind=contacts&text=a", "key?key=a"} {
			r.expect(http.StatusForbidden, path, "")
		}
	})
}
