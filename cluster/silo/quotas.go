package silo

import (
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/gateway"
)

// Quota bounds what the devices and the clients by WebSocket of one principal take of a silo. The zero value works.
type Quota = gateway.Quota

// newQuotas returns the accounts of this run's principals.
func (s *run) newQuotas() *gateway.Quotas {
	c := &s.config
	return gateway.NewQuotas(gateway.QuotasConfig{
		Each: c.Quota, Of: c.QuotaOf, Calls: s.grains.Calls, CallBytes: s.grains.CallBytes, Ledger: s.ledger, Logger: s.log,
		Silos: func() int { return len(s.views.Current().Living()) }, DiskFull: (&diskGauge{config: c}).full, Simulated: c.Network != nil,
	})
}

// diskGauge says from memory whether the disk is nearly full: less than a tenth is free, and less than 8 GiB.
type diskGauge struct {
	config       *Config
	looked       atomic.Int64 // when, in Unix seconds
	looks, short atomic.Bool
}

// full looks again in the background, once a second at most.
func (g *diskGauge) full() bool {
	if now := time.Now().Unix(); g.config.DataDir != "" && g.looked.Swap(now) != now && !g.looks.Swap(true) {
		go func() {
			defer g.looks.Store(false)
			if u, err := g.config.on().GetDiskUsage(g.config.DataDir); err == nil {
				g.short.Store(u.AvailBytes < min(u.TotalBytes/10, 8<<30))
			}
		}()
	}
	return g.short.Load()
}

func (s *run) measureQuotas(out sheet) {
	var quotas *gateway.Quotas
	s.edges.mu.Lock()
	if s.edges.host != nil {
		quotas = s.edges.host.Quotas
	}
	s.edges.mu.Unlock()
	stats := quotas.Stats()
	out.gauge("martinelli_principals", "Principals that have a session with this silo, or had one lately.", float64(stats.Principals))
	out.counter("martinelli_quota_paced_seconds_total", "How long requests and sessions have waited here, because other principals competed.", uint64(stats.Paced/time.Second))
	for name, n := range stats.Refused {
		out.counter("martinelli_quota_refusals_total", "Sessions, requests and changes that were refused or postponed, by the field of Config.Quota.", n, "quota", name)
	}
}
