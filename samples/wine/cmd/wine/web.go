package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/internal/site"
)

const (
	// secretVariable names the silos' Config.Secret in the environment.
	secretVariable = "WINE_SECRET"
	// uploadLogged is the message that a silo logs for each upload by a customer.
	uploadLogged = "a customer uploads a photograph"
)

// admitCustomers restricts what browsers may do. A client of the silos' own port has no principal: it is the shop itself.
func admitCustomers(c *silo.Config, o siloOptions) error {
	c.Secret = os.Getenv(secretVariable)
	switch {
	case !actor.Loopback(o.web):
		return fmt.Errorf("--web %s is no loopback address, and the page's login has no passwords: give 127.0.0.1:PORT", o.web)
	case o.site == "" || c.Secret == "":
		return errors.New("--web requires --site, and " + secretVariable + " in the environment; wine edge --serve sets all three")
	}
	c.Authorize = func(ctx context.Context, call grains.Call) error {
		if call.Principal == "" {
			return nil
		}
		err := wine.CustomerMay(ctx, call)
		if err == nil && call.Method == "Upload" {
			c.Logger.Info(uploadLogged, "customer", call.Principal)
		}
		return err
	}
	c.AuthorizeRead = func(ctx context.Context, r grains.Reading) error {
		if r.Principal == "" {
			return nil
		}
		return wine.CustomerMayRead(ctx, r)
	}
	return nil
}

// serveWeb serves the page and its edge nodes until stop is called.
func serveWeb(s *silo.Silo, o siloOptions) (stop func() error, err error) {
	l, err := net.Listen("tcp", o.web)
	if err != nil {
		return nil, fmt.Errorf("--web %s: %w", o.web, err)
	}
	server := &http.Server{Handler: site.Handler(o.site, s.Edges(site.Who)), ReadHeaderTimeout: 10 * time.Second}
	go server.Serve(l) // until Close
	return server.Close, nil
}
