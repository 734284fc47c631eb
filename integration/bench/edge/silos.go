package main

import (
	"context"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// What the silos share in their directory.
const (
	serverName = "edge" // of the certificate that devices see
	certFile   = serverName + ".pem"
	keyFile    = serverName + ".key"
	siteDir    = "site" // what they serve to browsers
)

// silos are three processes. The Ready of each is the address of its HTTPS server.
type silos struct {
	all   child.Silos
	join  string
	dir   string
	roots string // the file of the authority's certificate
}

// startSilos founds a cluster in a new directory under parent.
func startSilos(ctx context.Context, parent string) (*silos, error) {
	dir, err := os.MkdirTemp(parent, "silos")
	if err != nil {
		return nil, err
	}
	authority, err := certtest.New(dir)
	if err != nil {
		return nil, err
	}
	if _, _, err := authority.Issue(serverName, serverName); err != nil {
		return nil, err
	}
	all, join, err := child.SpawnSilos(3, func(_ int, addr, join string) (*child.Process, error) {
		return child.Spawn(ctx, serveCommand, roleSilo, addr, join, dir)
	})
	if err != nil {
		return nil, err
	}
	return &silos{all: all, join: join, dir: dir, roots: authority.File}, nil
}

// url is where devices reach a silo. The numbers wrap around.
func (s *silos) url(i int) string { return "wss://" + s.all[i%len(s.all)].Ready + "/edge" }

func (s *silos) site() string { return filepath.Join(s.dir, siteDir) }

// fill writes at the first silo. A map, of which there must be one, grows in step at all silos: a replica that falls behind
// is repaired by digests, and each digest of a map encodes all its entries.
func (s *silos) fill(ctx context.Context, f filling) error {
	if f.Shape != inMaps {
		_, err := ask(ctx, s.all[0], siloRequest{Fill: &f})
		return err
	}
	for i := 0; i < f.Each; i += batch {
		e := edit{Shape: inMaps, Add: elements(i, min(i+batch, f.Each))}
		if _, err := ask(ctx, s.all[0], siloRequest{Edit: &e}); err != nil {
			return err
		}
		for _, p := range s.all[1:] {
			if _, err := ask(ctx, p, siloRequest{Entry: e.Add[0]}); err != nil {
				return err
			}
		}
	}
	return nil
}

// await returns when the replica of each silo shows the contents.
func (s *silos) await(ctx context.Context, c contents) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, p := range s.all {
		g.Go(func() error {
			_, err := ask(ctx, p, siloRequest{Await: &c})
			return err
		})
	}
	return g.Wait()
}
