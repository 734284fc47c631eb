package edge

import (
	"context"
	"os"
	"path/filepath"

	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file is the parent's side of the three silo processes. It starts them with a certificate, and sends them the requests
// that serve_silo.go answers.

// What the silos share in their directory.
const (
	serverName = "edge" // of the certificate that devices see
	certFile   = serverName + ".pem"
	keyFile    = serverName + ".key"
	siteDir    = "site" // what they serve to browsers
)

// silos are three processes. The Ready of each is the address of its HTTPS server.
type silos struct {
	*rig.Processes
	shared string // the directory with their certificate and their site
	roots  string // the file of the authority's certificate
}

// startSilos bootstraps a cluster in a new directory under parent.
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

	all, err := rig.Spawn(ctx, 3, dir, rig.Role(roleSilo, dir))
	if err != nil {
		return nil, err
	}

	return &silos{all, dir, authority.File}, nil
}

// url is where devices reach a silo. The numbers wrap around.
func (s *silos) url(i int) string { return "wss://" + s.Silos[i%len(s.Silos)].Ready + "/edge" }

func (s *silos) site() string { return filepath.Join(s.shared, siteDir) }

// fill writes at the first silo. A map, of which there must be one, grows in step at all silos: a replica that falls behind
// is repaired by digests, and each digest of a map encodes all its entries.
func (s *silos) fill(ctx context.Context, f filling) error {
	if f.Shape != inMaps {
		_, err := ask(ctx, s.Silos[0], siloRequest{Fill: &f})
		return err
	}

	for i := 0; i < f.Each; i += batch {
		e := edit{Shape: inMaps, Add: elements(i, min(i+batch, f.Each))}
		if _, err := ask(ctx, s.Silos[0], siloRequest{Edit: &e}); err != nil {
			return err
		}

		for _, p := range s.Silos[1:] {
			if _, err := ask(ctx, p, siloRequest{Entry: e.Add[0]}); err != nil {
				return err
			}
		}
	}

	return nil
}

// await returns when the replica of each silo shows the contents.
func (s *silos) await(ctx context.Context, c contents) error {
	return rig.Each(ctx, len(s.Silos), len(s.Silos), func(ctx context.Context, i int) error {
		_, err := ask(ctx, s.Silos[i], siloRequest{Await: &c})
		return err
	})
}
