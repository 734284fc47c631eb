package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/integration/bench/text/internal/papers"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// silos are three processes with disks. The Ready of each is its URL for devices.
type silos struct {
	child.Silos
	dir, join string
	devices   []*edge.Node
}

func (r *run) startSilos(ctx context.Context) (_ *silos, err error) {
	s := &silos{}
	if s.dir, err = os.MkdirTemp(r.dir, "silos"); err != nil {
		return nil, err
	}
	s.Silos, s.join, err = child.SpawnSilos(3, func(i int, _, join string) (*child.Process, error) { return s.spawn(ctx, i, join) })
	return s, err
}

func (s *silos) spawn(ctx context.Context, i int, join string) (*child.Process, error) {
	return child.Spawn(ctx, siloRole, strings.Split(join, ",")[i], join, filepath.Join(s.dir, fmt.Sprint("silo", i)))
}

// restart starts a silo that was killed.
func (s *silos) restart(ctx context.Context, i int) error {
	p, err := s.spawn(ctx, i, s.join)
	if err == nil {
		s.Silos[i] = p
	}
	return err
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
	user, first := fmt.Sprint("user", len(s.devices)), len(s.devices)%len(s.Silos)
	for _, p := range slices.Concat(s.Silos[first:], s.Silos[:first]) {
		urls = append(urls, p.Ready)
	}
	c.Grains, c.Sync, c.Token = papers.Shared(), strings.Join(urls, ","), func(context.Context) (string, error) { return user, nil }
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

// cpu returns the processor time that all silos have used.
func (s *silos) cpu() (sum time.Duration) {
	for _, p := range s.Silos {
		used, _ := p.CPU() // 0 where the system does not tell
		sum += used
	}
	return sum
}

// flush waits until the silos have all changes of a device. A refusal is an error.
func flush(ctx context.Context, n *edge.Node) error {
	if err := n.Flush(ctx); err != nil {
		return err
	}
	if refused := n.Refused(); len(refused) > 0 {
		return refused[0]
	}
	return nil
}
