package edges

import (
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
)

// newQuotas returns the accounts of this incarnation's principals.
func (s *Edges) newQuotas() *gateway.Quotas {
	return gateway.NewQuotas(gateway.QuotasConfig{
		Each: s.Quota, Of: s.QuotaOf, Calls: s.Hosts.Grains.Calls, CallBytes: s.Hosts.Grains.CallBytes, Ledger: s.Ledger, Logger: s.Self.Log,
		Silos: func() int { return len(s.Self.Views.Current().Living()) }, DiskFull: (&diskGauge{dir: s.Dir}).full, Simulated: s.Simulated,
	})
}

// diskGauge says from memory whether the disk is nearly full: less than a tenth is free, and less than 8 GiB.
type diskGauge struct {
	dir          disks.Dir
	looked       atomic.Int64 // when, in Unix seconds
	looks, short atomic.Bool  // a look is under way; the disk was nearly full at the last one
}

// full returns the result of the last look. It begins another in the background, once a second at most.
func (g *diskGauge) full() bool {
	if now := time.Now().Unix(); g.dir.Path != "" && g.looked.Swap(now) != now && !g.looks.Swap(true) {
		go func() {
			defer g.looks.Store(false)
			if u, err := g.dir.FS.GetDiskUsage(g.dir.Path); err == nil {
				g.short.Store(u.AvailBytes < min(u.TotalBytes/10, 8<<30))
			}
		}()
	}

	return g.short.Load()
}
