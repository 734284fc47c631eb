package colocation

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// values asks a silo's handler as a browser on its machine does.
func (r *rig) values(at int, query string, status int) []byte {
	w := httptest.NewRecorder()
	q := httptest.NewRequest("GET", "http://localhost/live/values.json?"+query, nil)
	q.RemoteAddr = "127.0.0.1:50000"
	r.silos[at].Handler().ServeHTTP(w, q)
	require.Equal(r.t, status, w.Code, "%s: %s", query, w.Body)

	return w.Body.Bytes()
}

func TestTheLivePageShowsWhatGetShows(t *testing.T) {
	t.Parallel()
	for name, layout := range layouts {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				change := layout()
				r := start(t, 4, func(i int, c *silo.Config) {
					change(i, c)
					c.Live = silo.Live{Loopback: true, Keys: i > 0, Values: i < 2}
				})

				r.fill()
				require.NoError(t, GetMember(r, "ada").Visit(r.ctx, "again", 100))
				must(GetShop(r, "a &\xff").Earn(r.ctx, 7))

				d := must(r.operator.Data(r.ctx))
				for at := range 2 {
					require.Contains(t, string(r.values(at, "", http.StatusOK)), `{"name":"tenants.Shop","is":"grain"}`)
					require.JSONEq(t, `{"keys":["a+%26%FF"]}`, string(r.values(at, "kind=Shop&prefix=a", http.StatusOK)))
					require.Contains(t, string(r.values(at, "kind=Shop&key=a+%26%FF", http.StatusOK)), `"value":7`)

					for kind, key := range map[string]string{"Member": "ada", "likes": "ada", "prices": "", "deliver": "first"} {
						var all []json.RawMessage
						for more := true; more; {
							var page live.RecordPage
							require.NoError(t, json.Unmarshal(r.values(at, fmt.Sprintf("kind=%s&key=%s&skip=%d", kind, key, len(all)), http.StatusOK), &page))
							require.LessOrEqual(t, len(page.Records), 100)
							all = append(all, page.Records...)
							more = page.More
						}

						require.Equal(t, string(must(json.Marshal(collect(d.Get(r.ctx, kind, key))))), string(must(json.Marshal(all))))
					}
				}

				for _, query := range []string{"kind=Purse", "kind=Wallet&key=acme", "kind=Shop&key=a&skip=-1", "kind=%"} {
					r.values(0, query, http.StatusBadRequest)
				}

				for _, query := range []string{"", "kind=Member", "kind=Member&key=ada"} {
					require.Contains(t, string(r.values(2, query, http.StatusForbidden)), "Config.Live.Values")
				}
			})
		})
	}
}
