package core

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/errands"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

var ledgerPosition = regexp.MustCompile(`(?m)^martinelli_log_position\{log="ledger[^}]*\} (\d+)$`)

// A saga that uses no loop, child or limit pays nothing for those. One client starts runs of three Steps, and waits for each.
func TestWhatAPlainSagaCosts(t *testing.T) {
	t.Parallel()
	const runs = 300
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		kinds := slices.Concat(shop.Grains(), errands.Grains())
		p := &powered{t: t, kinds: kinds, net: silo.NewNetwork(), disk: silo.NewDisk(), addrs: []string{"a:100", "b:100", "c:100"}}
		p.start(ctx)
		defer p.stop()

		c, err := p.net.Connect(ctx, cluster.Config{Silos: strings.Join(p.addrs, ","), Grains: errands.Shared(), Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		defer c.Close()

		count := func() (entries, syncs float64) {
			time.Sleep(3 * time.Second)
			metrics := httptest.NewRecorder()
			p.silos[0].Handler().ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "/metrics", nil))
			entries, err := strconv.ParseFloat(ledgerPosition.FindStringSubmatch(metrics.Body.String())[1], 64)
			require.NoError(t, err)
			return entries, float64(p.disk.Syncs())
		}

		entriesBefore, syncsBefore := count()
		for i := range runs {
			run := errands.Counting.At(c, strconv.Itoa(i))
			require.NoError(t, run.Start(ctx, errands.Errand{}))
			_, err := run.Wait(ctx)
			require.NoError(t, err)
		}

		entries, syncs := count()
		entries = (entries - entriesBefore) / runs
		syncs = (syncs - syncsBefore) / runs
		said := fmt.Sprintf("each run: %.2f entries, %.2f syncs", entries, syncs)
		t.Log(said)
		require.LessOrEqual(t, entries, 4.1, said)
		require.LessOrEqual(t, syncs, 12.5, said)
	})
}
