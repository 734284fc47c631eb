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
	"github.com/martinelli-go/martinelli/samples/wine/internal/catalogue"
	"github.com/martinelli-go/martinelli/samples/wine/internal/site"
)

const (
	// secretVariable names the silos' Config.Secret in the environment.
	secretVariable = "WINE_SECRET"
	// shopName is the common name of the shop's own certificates, if the silos get any.
	shopName = "shop"
	// uploadLogMessage is the message that a silo logs for each upload by a customer.
	uploadLogMessage = "a customer uploads a photograph"
)

// authorizeCustomers restricts what browsers may do.
func authorizeCustomers(c *silo.Config, o siloOptions, wines *catalogue.Catalogue) error {
	c.Secret = os.Getenv(secretVariable)
	switch {
	case !actor.Loopback(o.web):
		return fmt.Errorf("--web %s is not a loopback address, and the page's login has no passwords: give 127.0.0.1:PORT", o.web)
	case o.site == "" || c.Secret == "":
		return errors.New("--web requires --site, and " + secretVariable + " in the environment; wine edge --serve sets all three")
	}

	c.Friends = &silo.Friends{}
	checkWines := wine.OnlyWines(func(id wine.WineID) bool {
		_, ok := wines.Wine(string(id))
		return ok
	})

	c.Authorize = func(ctx context.Context, call grains.Call) error {
		if isShop(ctx, call.Principal) {
			return nil
		}
		if err := wine.CustomerMay(ctx, call); err != nil {
			return err
		}

		if call.Method == "Upload" {
			c.Logger.Info(uploadLogMessage, "customer", call.Principal)
		}

		return checkWines(ctx, call)
	}

	c.AuthorizeRead = func(ctx context.Context, r grains.Reading) error {
		if isShop(ctx, r.Principal) {
			return nil
		}
		return wine.CustomerMayRead(ctx, r)
	}

	return nil
}

// isShop reports whether a request is the shop's own: it has come to the silos' port, without a certificate or with the shop's.
func isShop(ctx context.Context, principal string) bool {
	return !grains.OriginOf(ctx).Session && (principal == "" || principal == shopName)
}

// edgeConfig configures the sessions of the page. A customer's principal is the key of their data, so
// EdgeConfig.Prefix is not set. Customers do not begin transactions themselves: the User grain does.
var edgeConfig = silo.EdgeConfig{RefuseAnonymous: true, Reserved: []string{shopName}, NoBlocks: true}

// serveWeb serves the page and its edge nodes until stop is called.
func serveWeb(s *silo.Silo, o siloOptions) (stop func() error, err error) {
	l, err := net.Listen("tcp", o.web)
	if err != nil {
		return nil, fmt.Errorf("--web %s: %w", o.web, err)
	}

	server := &http.Server{Handler: site.Handler(o.site, s.Edges(site.Who, edgeConfig)), ReadHeaderTimeout: 10 * time.Second}
	go server.Serve(l) // until Close
	return server.Close, nil
}
