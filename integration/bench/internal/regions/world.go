package regions

// This file has the processes of the regions, and the network between them.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bench/internal/regions/tallies"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

const (
	role   = "region"
	secret = "the secret of the regions of this benchmark"
	// heapFloor is the default. It is more than all that a silo keeps here, and would hide a difference.
	heapFloor = 32 << 20
)

// serve is a silo. Its further arguments are its region, the URL of the proxy, and the names of all regions. It tells the URL of its
// handler, and answers each request with the bytes of its heap, without the floor.
func serve(ctx context.Context, p *child.Parent) error {
	if len(p.Args) < 6 {
		return errors.New("the role takes Listen, Join, DataDir, its region, a proxy and all regions")
	}

	r := &silo.Region{Name: p.Args[3], Addresses: map[string]string{}, Secrets: []string{secret}}
	for _, other := range p.Args[5:] {
		r.Addresses[other] = p.Args[4] + "/" + r.Name + "/" + other
	}

	c := silo.Config{Grains: tallies.Grains(), Region: r, HeapFloor: heapFloor, Logger: p.Logger(slog.LevelWarn)}
	return rig.Serve(ctx, p, c, func(ctx context.Context, s *silo.Silo) error {
		if err := rig.ServeHTTP(p, "http", s.RegionHandler()); err != nil {
			return err
		}

		return child.Answer(ctx, p, func(context.Context, struct{}) (uint64, error) {
			var m runtime.MemStats
			runtime.GC()
			runtime.GC() // the first only moves what pools hold
			runtime.ReadMemStats(&m)

			if os.Getenv("GOGC") == "" && debug.SetMemoryLimit(-1) == math.MaxInt64 { // otherwise a silo has no floor
				m.HeapAlloc -= heapFloor
			}

			return m.HeapAlloc, nil
		})
	})
}

// world is some regions. Their links pass a relay that delays them, and then a proxy that balances them over the silos.
type world struct {
	regions   map[string]*region
	proxy     *httptest.Server
	stopRelay func()

	mu       sync.Mutex
	handlers map[string]map[string]string // the URL of each silo, by region and address
	links    map[[2]string]*link          // by the region that asks, and the one that answers
}

// link carries the requests of one region to another, until its context ends.
type link struct {
	ctx   context.Context
	cut   context.CancelFunc
	asked time.Time // first
}

// region is a cluster and a client of it.
type region struct {
	*rig.Processes
	client *cluster.Client
}

// open starts regions with their data below dir. The first has three silos, and each other has one.
func open(ctx context.Context, dir string, names ...string) (*world, error) {
	port, _, err := porttest.Reserve(1)
	if err != nil {
		return nil, err
	}

	w := &world{regions: map[string]*region{}, handlers: map[string]map[string]string{}, links: map[[2]string]*link{}}
	for _, name := range names {
		w.regions[name] = &region{}
		w.handlers[name] = map[string]string{}
	}

	w.heal()
	w.proxy = httptest.NewServer(w)
	w.stopRelay, err = relay(port, w.proxy.Listener.Addr().(*net.TCPAddr).Port)
	if err == nil {
		proxy := fmt.Sprint("http://127.0.0.1:", port)
		err = child.Together(len(names), func(i int) (err error) {
			r := w.regions[names[i]]
			silos := 1
			if i == 0 {
				silos = 3
			}

			r.Processes, err = rig.Spawn(ctx, silos, dir, w.launch(names[i], proxy, names))
			if err != nil {
				return err
			}

			return r.connect(ctx)
		})
	}

	if err != nil {
		w.close()
		return nil, err
	}

	return w, nil
}

func (w *world) launch(name, proxy string, names []string) rig.Launch {
	return func(ctx context.Context, addr, join, dir string) (*child.Process, error) {
		p, err := rig.Role(role, append([]string{name, proxy}, names...)...)(ctx, addr, join, dir)
		if err == nil {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.handlers[name][addr] = p.Ready
		}

		return p, err
	}
}

// connect gives the region a new client.
func (r *region) connect(ctx context.Context) (err error) {
	r.hangUp()
	r.client, err = cluster.Connect(ctx, cluster.Config{Silos: r.Join, Grains: tallies.Shared(), Logger: rig.Quiet})
	return err
}

func (r *region) hangUp() {
	if r.client != nil {
		_ = r.client.Close() // its silos may be dead
	}
}

func (w *world) close() {
	for _, r := range w.regions {
		r.hangUp()
		if r.Processes != nil {
			r.Discard()
		}
	}

	w.stopRelay()
	w.proxy.Close()
}

// cut breaks the links between one region and some others, both ways.
func (w *world) cut(one string, others ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, other := range others {
		w.links[[2]string{one, other}].cut()
		w.links[[2]string{other, one}].cut()
	}
}

// heal replaces the links that are cut or missing.
func (w *world) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()

	for from := range w.regions {
		for to := range w.regions {
			if l := w.links[[2]string{from, to}]; l == nil || l.ctx.Err() != nil {
				ctx, cut := context.WithCancel(context.Background())
				w.links[[2]string{from, to}] = &link{ctx: ctx, cut: cut}
			}
		}
	}
}

// asked returns when one region has first asked another since their link was healed, or zero.
func (w *world) asked(from, to string) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.links[[2]string{from, to}].asked
}

// ServeHTTP passes a request for /FROM/TO on to any silo of the region TO, which may be dead.
func (w *world) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	from, to, _ := strings.Cut(r.URL.Path[1:], "/")
	w.mu.Lock()
	l := w.links[[2]string{from, to}]
	handler := ""
	for _, handler = range w.handlers[to] {
		break // the order is random
	}
	if l != nil && l.asked.IsZero() {
		l.asked = time.Now()
	}
	w.mu.Unlock()

	if l == nil || handler == "" {
		http.Error(out, fmt.Sprintf("region %q has no silo", to), http.StatusBadGateway)
		return
	}

	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	defer context.AfterFunc(r.Context(), cancel)()

	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(handler, "http://")})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.ServeHTTP(out, r.WithContext(ctx))
}
