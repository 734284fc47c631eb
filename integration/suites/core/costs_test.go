package core

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// costs are those of all silos. Messages are those between silos, apart from the Raft logs. Allocations include the client's.
type costs struct{ messages, syncs, allocations float64 }

var receivedMessages = regexp.MustCompile(`(?m)^martinelli_received_messages_total\S* (\d+)$`)

func (p *powered) costs() (c costs) {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)

	for _, s := range p.silos {
		metrics := httptest.NewRecorder()
		s.Handler().ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "/metrics", nil))

		for _, found := range receivedMessages.FindAllStringSubmatch(metrics.Body.String(), -1) {
			n, _ := strconv.ParseFloat(found[1], 64) // digits
			c.messages += n
		}
	}

	return costs{c.messages, float64(p.disk.Syncs()), float64(memory.Mallocs)}
}

// A change that makes purchases slower shows here, long before a benchmark can tell it from noise. One client buys on simulated time,
// so no batch is shared. Followers may share a sync, and the bounds leave room for that. It runs alone, because allocations are those of the process.
func TestWhatAPurchaseCosts(t *testing.T) {
	const purchases, wallets = 600, 600
	for name, one := range map[string]struct {
		kinds []grains.Kind
		most  costs
	}{
		"spread":          {shop.Grains(), costs{4.5, 3.2, 450}},
		"with the ledger": {shop.WithLedger(), costs{0.1, 3.2, 395}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()

				p := &powered{t: t, kinds: one.kinds, net: silo.NewNetwork(), disk: silo.NewDisk(), addrs: []string{"a:100", "b:100", "c:100"}}
				p.start(ctx)
				defer p.stop()

				c, err := p.net.Connect(ctx, cluster.Config{Silos: strings.Join(p.addrs, ","), Grains: shop.Shared(), Logger: slog.New(slog.DiscardHandler)})
				require.NoError(t, err)
				defer c.Close()

				for id := range wallets {
					require.NoError(t, shop.GetItem(c, shop.ItemID(id)).Put(ctx, purchases, 0))
				}

				time.Sleep(3 * time.Second) // the lead comes to the grains
				var before costs
				for i := -wallets; i < purchases; i++ {
					if i == 0 {
						before = p.costs()
					}
					_, err := shop.GetWallet(c, shop.WalletID((i+wallets)%wallets)).Buy(ctx, shop.ItemID((i+wallets+1)%wallets))
					require.NoError(t, err)
				}

				after := p.costs()
				each := costs{
					(after.messages - before.messages) / purchases,
					(after.syncs - before.syncs) / purchases,
					(after.allocations - before.allocations) / purchases,
				}

				said := fmt.Sprintf("each purchase: %+v", each)
				t.Log(said)
				require.LessOrEqual(t, each.messages, one.most.messages, said)
				require.LessOrEqual(t, each.syncs, one.most.syncs, said)

				if !testing.Short() { // the race detector empties pools
					require.LessOrEqual(t, each.allocations, one.most.allocations, said)
				}
			})
		})
	}
}
