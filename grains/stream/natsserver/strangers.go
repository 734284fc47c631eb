package natsserver

import (
	"bufio"
	"context"
	"crypto/subtle"
	"crypto/tls"
	"encoding/json"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Servers of earlier releases do not name their cluster, so none does during an upgrade. But each server greets whoever
// connects with its id and its name, which is its silo's store. So this silo's server dials an address only while a member
// greets from there. And it lets in only a server whose id a member has greeted with.

// greetWithin is how long a server may take to say who it is.
const greetWithin = 2 * time.Second

// greeting asks who is at an address. It is zero unless that is the server of a member.
func (s *node) greeting(ctx context.Context, addr string, secure *tls.Config) (said server.Info) {
	ctx, cancel := context.WithTimeout(ctx, greetWithin)
	defer cancel()
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return server.Info{}
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
	var from io.Reader = c
	if secure != nil {
		from = tls.Client(c, secure)
	}
	line, _ := bufio.NewReader(io.LimitReader(from, 64<<10)).ReadString('\n')
	if json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &said) != nil || s.at.Members()[said.Name] == "" {
		return server.Info{}
	}
	return said
}

// door decides which servers may open a route to this silo's.
type door struct{ *node }

// Check implements server.Authentication.
func (d door) Check(c server.ClientAuthentication) bool {
	shown := c.GetOpts()
	if d.at.Secret != "" && (shown.Username != routeUser || subtle.ConstantTimeCompare([]byte(shown.Password), []byte(routePassword(d.at.Secret))) != 1) {
		return false
	}
	if state := c.GetTLSConnectionState(); state != nil && state.NegotiatedProtocol != "" { // it has named the cluster
		return true
	}
	if _, ok := d.familiar.Load(shown.Name); ok { // a server shows its id there
		return true
	}
	secure, err := d.routeTLS(false)
	if err != nil {
		return false
	}
	ctx, found := context.WithCancel(d.life)
	defer found()
	var asks sync.WaitGroup
	for _, route := range d.routes(slices.Collect(maps.Keys(d.at.Members()))) {
		asks.Go(func() {
			if id := d.greeting(ctx, route.Host, secure).ID; id != "" && id == shown.Name {
				d.familiar.Store(id, true)
				found()
			}
		})
	}
	asks.Wait()
	_, ok := d.familiar.Load(shown.Name)
	return ok
}

// unasked stands for the name of a server at an address that is dialled already.
const unasked = "?"

// dialling knows which members are at the routes of a server that does not name its cluster.
type dialling struct {
	*node
	all    []*url.URL
	secure *tls.Config
	names  []string // for each route; "" for no member
}

func (s *node) newDialling(routes []*url.URL, secure *tls.Config) *dialling {
	return &dialling{s, slices.Clone(routes), secure, make([]string, len(routes))}
}

// adopt adds the routes to members that have joined or moved since the server started. NATS learns of those by gossip. It
// would dial such an address again right after it has lost the route, whatever the options say by then.
func (d *dialling) adopt(reached map[string]bool) {
	for _, route := range d.routes(slices.Collect(maps.Keys(reached))) {
		if !hasRoute(d.all, route) {
			d.all, d.names = append(d.all, route), append(d.names, "")
		}
	}
}

// ask asks at each address that the server has no route to.
func (d *dialling) ask(ctx context.Context, reached map[string]bool) {
	var asks sync.WaitGroup
	for i, route := range d.all {
		if d.names[i] == "" || !reached[d.names[i]] {
			asks.Go(func() { d.names[i] = d.greeting(ctx, route.Host, d.secure).Name })
		}
	}
	asks.Wait()
}

// restrict leaves a server those routes at which members are. Its own address stands in for the others, because their number
// counts.
func (d *dialling) restrict(o *server.Options) {
	o.Routes = slices.Clone(d.all)
	for i, name := range d.names {
		if name == "" {
			own := *d.all[i]
			own.Host = o.Cluster.Advertise
			o.Routes[i] = &own
		}
	}
}

// follow keeps the routes of a server restricted, until stop is called. NATS dials again a second after it has lost a route.
// stop returns all routes, the adopted ones too.
func (d *dialling) follow(up *server.Server, g group) (stop func() []*url.URL) {
	ctx, cancel := context.WithCancel(d.life)
	var following sync.WaitGroup
	applied := slices.Clone(d.names)
	following.Go(func() {
		for tick := time.Tick(tendEvery / 2); ; {
			select {
			case <-tick:
			case <-ctx.Done():
				return
			}
			reached := reaches(up)
			d.adopt(reached)
			if d.ask(ctx, reached); ctx.Err() != nil || slices.Equal(applied, d.names) {
				continue
			}
			o, err := d.grouped(d.dirOf(g.Epoch), g)
			if err == nil {
				d.admit(o)
				d.restrict(o)
				err = up.ReloadOptions(o)
			}
			if err != nil {
				d.at.Logger.Warn("the server of streams cannot change its routes", slog.Any("error", err))
				continue
			}
			applied = slices.Clone(d.names)
		}
	})
	return func() []*url.URL {
		cancel()
		following.Wait()
		return d.all
	}
}
