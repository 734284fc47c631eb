package graintest

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// Regions are linked clusters in memory, which share their global variables: see silo.Region.
//
//	r := graintest.StartRegions(t, graintest.Config{Silos: 3, Grains: shop.Grains()}, "eu", "us")
//	r.Cut("us")
//	require.NoError(t, shop.Likes.On(r.Region("us")).Add(ctx, 1))
//	r.Heal()
//	r.Region("eu").Advance(5 * time.Second) // passes for all regions
type Regions struct {
	t testing.TB

	mu         sync.Mutex
	clusters   map[string]*Cluster
	cutOff     []string           // the regions that are cut off
	links      context.Context    // cancelling it aborts the requests between regions
	breakLinks context.CancelFunc // cancels links
	requests   int                // counts requests, to choose their silos round-robin
}

// StartRegions starts a cluster for each name, all with the same Config, and links them.
func StartRegions(t testing.TB, config Config, names ...string) *Regions {
	t.Helper()

	r := &Regions{t: t, clusters: map[string]*Cluster{}}
	r.links, r.breakLinks = context.WithCancel(context.Background())
	addresses := map[string]string{}
	secret := rand.Text() + rand.Text()
	network := silo.NewNetwork()

	for _, name := range names {
		addresses[name] = "https://" + name
	}

	require.Len(t, addresses, len(names), "each region needs a name of its own")
	for _, name := range names {
		region := &silo.Region{Name: name, Addresses: addresses, Secrets: []string{secret}, Transport: regionTransport{r, name}}
		c := startOn(t, config, network.Another(), region, nil) // a separate network with the same clock
		r.mu.Lock()
		r.clusters[name] = c
		r.mu.Unlock()
	}

	return r
}

// Region returns the cluster with a name.
func (r *Regions) Region(name string) *Cluster {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	require.True(r.t, r.clusters[name] != nil, "there is no region %q", name)
	return r.clusters[name]
}

// Cut cuts these regions off from all others, until Heal or the next Cut. All links break, and the links that are not cut
// reconnect within two seconds.
func (r *Regions) Cut(names ...string) {
	r.t.Helper()
	for _, name := range names {
		r.Region(name).network.Wake() // keeps the silos from skipping their periodic work during Advance
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.breakLinks()
	r.cutOff = slices.Clone(names)
	r.links, r.breakLinks = context.WithCancel(context.Background())
}

// Heal undoes Cut. It does not wait: the links reconnect within two seconds.
func (r *Regions) Heal() {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, name := range r.cutOff {
		r.clusters[name].network.Wake()
	}

	r.cutOff = nil
}

// route returns the next running silo of a region, as a load balancer would, or nil if none is reachable.
func (r *Regions) route(from, to string) (*silo.Silo, context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()

	c := r.clusters[to]
	if c == nil || slices.Contains(r.cutOff, from) != slices.Contains(r.cutOff, to) {
		return nil, nil
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	for range c.silos {
		r.requests++
		if s := c.silos[r.requests%len(c.silos)].dialTarget; s != nil {
			return s, r.links
		}
	}

	return nil, nil
}

// regionTransport carries the requests of one region to the others.
type regionTransport struct {
	regions *Regions
	from    string
}

var errRegionUnreachable = errors.New("the region is cut off, or none of its silos is up")

// RoundTrip implements http.RoundTripper.
func (l regionTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	s, links := l.regions.route(l.from, request.URL.Host)
	if s == nil {
		return nil, errRegionUnreachable
	}

	ctx, cancel := context.WithCancel(request.Context())
	stopWatching := context.AfterFunc(links, cancel)
	body, out := io.Pipe()
	w := &streamedResponse{Writer: out, response: http.Response{Header: http.Header{}, Body: body}, headerWritten: make(chan struct{})}
	context.AfterFunc(ctx, func() { out.Close() })

	go func() {
		defer stopWatching()
		defer cancel()
		s.RegionHandler().ServeHTTP(w, request.WithContext(ctx))
		w.WriteHeader(http.StatusOK)
	}()

	<-w.headerWritten
	return &w.response, nil
}

// streamedResponse is a response whose body is read while the handler writes it.
type streamedResponse struct {
	io.Writer
	response      http.Response
	headerWritten chan struct{} // closed when the header is written
}

func (w *streamedResponse) Header() http.Header { return w.response.Header }
func (w *streamedResponse) Flush()              {}

func (w *streamedResponse) WriteHeader(status int) {
	if w.response.StatusCode == 0 {
		w.response.StatusCode = status
		close(w.headerWritten)
	}
}

func (w *streamedResponse) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.Writer.Write(b)
}
