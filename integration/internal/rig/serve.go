package rig

import (
	"context"
	"errors"
	"log"
	"net"
	"net/http"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// Serve runs the silo of a child process. The child's first three arguments are Listen, Join and DataDir, as a [Launch]
// gives them. Advertise may follow Listen after a space.
//
// Serve calls begin when the silo serves, and begin must tell the parent so. It may then return, or go on to answer
// requests. The silo stops gracefully when ctx ends, or when the silo or begin fails.
func Serve(ctx context.Context, p *child.Parent, c silo.Config, begin func(context.Context, *silo.Silo) error) error {
	if len(p.Args) < 3 {
		return errors.New("a silo takes Listen, Join and DataDir")
	}

	c.Listen, c.Advertise, _ = strings.Cut(p.Args[0], " ")
	c.Join = p.Args[1]
	c.DataDir = p.Args[2]
	starting, started := context.WithTimeout(ctx, child.StartWithin)
	defer started()

	s, err := silo.Start(starting, c)
	if err != nil {
		return err
	}

	failed := make(chan error, 1) // one: nobody may wait for it
	go func() {
		if err := begin(ctx, s); err != nil && ctx.Err() == nil {
			failed <- err
		}
	}()

	select {
	case <-ctx.Done():
	case err = <-failed:
	case err = <-s.Failed():
	}

	bounded, stopped := context.WithTimeout(context.WithoutCancel(ctx), child.StopWithin*2/3)
	defer stopped()

	return errors.Join(err, s.Stop(bounded))
}

// ServeHTTP serves on loopback until the process ends, and tells the parent its URL.
func ServeHTTP(p *child.Parent, scheme string, handler http.Handler) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}

	go func() { log.Fatal(http.Serve(listener, handler)) }()
	p.Tell(scheme + "://" + listener.Addr().String())
	return nil
}

// Bearer is a login for Silo.Edges that believes everybody: the token is the principal.
func Bearer(r *http.Request) (string, error) {
	return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), nil
}
