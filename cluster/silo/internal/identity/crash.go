package identity

import (
	"context"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/osfile"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
)

// ProveCrash sets Outlived if the process of the previous incarnation has died on this machine, and lets the next incarnation
// prove the same about this one. The proof is a file whose lock was released by the death of the process. The file is outside the
// data directory, because the directory may be a copy. An incarnation that was closed leaves no proof: its process is still
// alive, and may still be running turns.
func (c *Config) ProveCrash(life *lifetime.Life, previous uint64) {
	if !tuning.Get().ProveCrash {
		return
	}

	name := func(incarnation uint64) string { return fmt.Sprintf("%s-%d", c.Store.ID(), incarnation) }
	if osfile.DiedHolding(name(previous)) {
		c.Outlived = previous
	}

	release, err := osfile.Hold(name(c.Incarnation))
	if err != nil {
		c.Log.Info("if this silo crashes, its grains will wait for its lease, however soon it restarts", "why", err)
		return
	}

	releaseOnce := sync.OnceFunc(release)
	life.Opened(func(context.Context) error {
		releaseOnce()
		return nil
	})
}
