package edges

import (
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
)

// newQuotas returns the quota accounts of this incarnation's principals.
func (s *Edges) newQuotas() *gateway.Quotas {
	return gateway.NewQuotas(gateway.QuotasConfig{
		Each: s.Quota, Of: s.QuotaOf, Calls: s.Hosts.Grains.Calls, CallBytes: s.Hosts.Grains.CallBytes, Ledger: s.Ledger, Logger: s.Self.Log,
		Silos: func() int { return len(s.Self.Views.Current().Living()) }, DiskFull: (&diskGauge{dir: s.Dir}).isNearlyFull, Simulated: s.Simulated,
	})
}

// diskGauge reports, from a cached value, whether the disk is nearly full: less than a tenth is free, and less than 8 GiB.
type diskGauge struct {
	dir                  disks.Dir
	lastCheck            atomic.Int64 // the time of the last check, in Unix seconds
	checking, nearlyFull atomic.Bool  // a check is running; the disk was nearly full at the last check
}

// isNearlyFull returns the result of the last check. It starts another check in the background, at most once per second.
func (g *diskGauge) isNearlyFull() bool {
	if now := time.Now().Unix(); g.dir.Path != "" && g.lastCheck.Swap(now) != now && !g.checking.Swap(true) {
		go func() {
			defer g.checking.Store(false)
			if u, err := g.dir.FS.GetDiskUsage(g.dir.Path); err == nil {
				g.nearlyFull.Store(u.AvailBytes < min(u.TotalBytes/10, 8<<30))
			}
		}()
	}

	return g.nearlyFull.Load()
}
