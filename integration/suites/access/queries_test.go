package access

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// A query is no request of its own: it reads its source. These tests show that it has no more rights than that read.

// askQuery returns the answer to a query by HTTP, once that has ended.
func askQuery(ctx context.Context, s *silo.Silo, principal, path, accept string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(ctx, "GET", path, nil)
	r.Header.Set("Accept", accept)
	s.API(func(*http.Request) (string, error) { return principal, nil }, silo.APIConfig{Serve: []string{"items", "lists"}}).ServeHTTP(w, r)
	return w
}

func TestAQueryReadsOnlyWhatItsPrincipalMay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{
			Silos: 3, Grains: Grains(), Rules: []rules.Rule{rules.Read(Items, rules.Owner), rules.Group(Lists, rules.Owner)},
		})
		ctx := t.Context()
		d := c.Device("bob")
		require.NoError(t, Items.At(c.Silo(0), "alice").Add(ctx, "secret"))
		require.NoError(t, Items.At(c.Silo(0), "bob").Add(ctx, "milk"))

		time.Sleep(time.Second)
		for _, path := range []string{"/queries/items/bob", "/queries/lists?group=bob"} {
			assert.JSONEq(t, `{"items":["milk"],"total":1,"next":""}`, askQuery(ctx, c.Silo(1), "bob", path, "").Body.String())
		}

		for _, path := range []string{"/queries/items/alice", "/queries/lists?group=alice", "/queries/lists"} {
			for _, accept := range []string{"", "text/event-stream"} {
				assert.Equal(t, http.StatusForbidden, askQuery(ctx, c.Silo(1), "bob", path, accept).Code, path)
			}
		}

		for _, p := range []variable.Place{d, must(d.Online(ctx))} {
			for _, source := range []*query.Source[string]{query.At(p, Items, "bob"), query.In(p, Lists, "bob")} {
				assert.Equal(t, []string{"milk"}, must(source.Page(ctx, "")).Items)
			}

			for _, source := range []*query.Source[string]{query.At(p, Items, "alice"), query.In(p, Lists, "alice")} {
				_, err := source.Page(ctx, "")
				assert.ErrorIs(t, err, grains.ErrDenied)
			}
		}
	})
}

func TestALiveQueryEndsWithTheRightToRead(t *testing.T) {
	for name, expel := range map[string]func(context.Context, *silo.Silo) error{
		"Recheck": func(ctx context.Context, s *silo.Silo) error { return s.Recheck(ctx, Items.At(s, "board").ID()) },
		"Revoke":  func(ctx context.Context, s *silo.Silo) error { return s.Revoke(ctx, "bob") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, expelled, _ := board(t)
				ctx := t.Context()
				d := c.Device("bob")
				require.NoError(t, Items.At(c, "board").Add(ctx, "milk"))

				ended := make(chan string, 4) // what each watch has got
				for _, path := range []string{"/queries/items/board", "/queries/lists?group=board"} {
					go func() { ended <- askQuery(ctx, c.Silo(2), "bob", path, "text/event-stream").Body.String() }()
				}

				for _, source := range []*query.Source[string]{query.At(d, Items, "board"), query.In(d, Lists, "board")} {
					go func() {
						var got string
						for page, err := range source.Watch(ctx, "") {
							for _, item := range page.Items {
								got += item
							}

							if err != nil {
								assert.ErrorIs(t, err, grains.ErrDenied)
							}
						}

						ended <- got
					}()
				}

				time.Sleep(5 * time.Second)
				require.Empty(t, ended)
				expelled.Store("bob", true)
				require.NoError(t, expel(ctx, c.Silo(1)))
				require.NoError(t, Items.At(c, "board").Add(ctx, "secret"))
				time.Sleep(5 * time.Second)
				require.Len(t, ended, cap(ended))

				for range cap(ended) {
					got := <-ended
					assert.Contains(t, got, "milk")
					assert.NotContains(t, got, "secret")
				}
			})
		})
	}
}
