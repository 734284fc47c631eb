package identity

import (
	"context"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/osfile"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
)

// ProveCrash sets Outlived if the process of the last incarnation has died on this machine, and lets the next incarnation
// prove the same of this one. The proof is a file whose lock died with the process. It is outside of the data directory,
// which may be a copy. An incarnation that was closed leaves no proof: its process lives, and may still have turns.
func (c *Config) ProveCrash(life *lifetime.Life, last uint64) {
	if !tuning.Get().ProveCrash {
		return
	}

	name := func(incarnation uint64) string { return fmt.Sprintf("%s-%d", c.Store.ID(), incarnation) }
	if osfile.DiedHolding(name(last)) {
		c.Outlived = last
	}

	release, err := osfile.Hold(name(c.Incarnation))
	if err != nil {
		c.Log.Info("if this silo crashes, its grains will wait for its lease, however soon it restarts", "why", err)
		return
	}

	once := sync.OnceFunc(release)
	life.Opened(func(context.Context) error {
		once()
		return nil
	})
}
