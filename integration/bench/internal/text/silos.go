package text

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/integration/bench/internal/text/papers"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// silos are three processes with disks. The Ready of each is its URL for devices.
type silos struct {
	*rig.Processes
	devices []*edge.Node
}

func (r *run) startSilos(ctx context.Context) (*silos, error) {
	all, err := rig.Spawn(ctx, 3, r.Dir, rig.Role(siloRole))
	return &silos{Processes: all}, err
}

// end closes the devices, and kills the silos.
func (s *silos) end() {
	for _, n := range s.devices {
		_ = n.Close() // nobody needs its store
	}
	s.Kill()
}

// open returns a device of a new user that holds some texts. Devices begin at the silos in turn.
func (s *silos) open(ctx context.Context, c edge.Config, keys ...string) (*edge.Node, error) {
	var urls []string
	user := fmt.Sprint("user", len(s.devices))
	first := len(s.devices) % len(s.Silos)
	for _, p := range slices.Concat(s.Silos[first:], s.Silos[:first]) {
		urls = append(urls, p.Ready)
	}

	c.Grains = papers.Shared()
	c.Sync = strings.Join(urls, ",")
	c.Token = func(context.Context) (string, error) { return user, nil }
	n, err := edge.Open(ctx, c)
	if err != nil {
		return nil, err
	}

	s.devices = append(s.devices, n)
	for _, key := range keys {
		err = errors.Join(err, n.Hold(ctx, papers.Texts.At(n, key)))
	}

	return n, err
}
