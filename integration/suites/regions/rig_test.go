package regions

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

const secret = "0123456789abcdef0123456789abcdef"

// world is some regions under simulated time, and the network between them.
type world struct {
	t     *testing.T
	ctx   context.Context
	names []string
	time  *silo.Network // from which those of the regions come

	mu    sync.Mutex
	at    map[string]*region // by address
	cuts  map[[2]string]bool // from a sender to a receiver; nothing passes, and nobody is told
	delay time.Duration      // of each frame
	turn  int
	log   bytes.Buffer
	// refusals counts the answers that were no streams.
	refusals int
}

// region is a cluster in memory, a client of it, and an administrator's connection to it.
type region struct {
	*cluster.Client
	w        *world
	name     string
	network  *silo.Network
	configs  []silo.Config
	silos    []*silo.Silo // guarded by world.mu; nil while one is down
	operator *cluster.Operator
}

// simulated runs a test in a world whose regions will have these names.
func simulated(t *testing.T, names string, test func(t *testing.T, w *world)) {
	t.Parallel()
	simulatedAlone(t, names, test)
}

// simulatedAlone is simulated for a test that must not run beside others.
func simulatedAlone(t *testing.T, names string, test func(t *testing.T, w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, ctx: t.Context(), names: strings.Fields(names), time: silo.NewNetwork(), at: map[string]*region{}, cuts: map[[2]string]bool{}}
		t.Cleanup(func() {
			if t.Failed() {
				t.Log(w.logged())
			}
		})

		test(t, w)
	})
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) Write(b []byte) (n int, err error) {
	w.locked(func() { n, err = w.log.Write(b) })
	return n, err
}

func (w *world) logged() (text string) {
	w.locked(func() { text = w.log.String() })
	return text
}

// start starts a region, and puts it at the address of its name. Each change gets the Config of each silo.
func (w *world) start(name string, silos int, changes ...func(*silo.Config)) *region {
	r := &region{w: w, name: name, network: w.time.Another(), silos: make([]*silo.Silo, silos)}
	var addrs []string
	for i := range silos {
		addrs = append(addrs, fmt.Sprintf("%s-%d:7000", name, i))
	}

	logger := slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn}))
	join := strings.Join(addrs, ",")
	for _, addr := range addrs {
		c := silo.Config{Grains: Grains(), Advertise: addr, Join: join, Network: r.network, Memory: silo.NewMemory(), Logger: logger}
		c.Region = &silo.Region{Name: name, Addresses: map[string]string{}, Secrets: []string{secret}, Transport: line{w, name}}
		for _, other := range w.names {
			c.Region.Addresses[other] = "https://" + other
		}

		for _, change := range changes {
			change(&c)
		}

		r.configs = append(r.configs, c)
	}

	errs := make([]error, silos)
	var starts sync.WaitGroup
	for i := range silos {
		starts.Go(func() { errs[i] = r.startSilo(i) })
	}

	starts.Wait()
	w.t.Cleanup(r.destroy)
	require.Equal(w.t, make([]error, silos), errs)

	w.locked(func() { w.at[name] = r })
	r.Client = must(r.network.Connect(w.ctx, cluster.Config{Silos: join, Grains: Shared(), Logger: logger, MaxMessage: r.configs[0].MaxMessage}))
	r.operator = must(cluster.Operate(w.ctx, cluster.Config{Silos: join, Listen: "operator:1", Network: r.network.Messages, Logger: logger}, ""))

	return r
}

// onDisk keeps a silo's ledger and variables in pebble.
func onDisk(c *silo.Config) { c.DataDir, c.Disk, c.Memory = "/data", silo.NewDisk(), nil }

func shortLog(c *silo.Config) { c.Region.LogBytes = 4 << 10 }

// without takes a kind out of a build.
func without(kind string) func(*silo.Config) {
	return func(c *silo.Config) {
		c.Grains = slices.DeleteFunc(Grains(), func(k grains.Kind) bool { return k.Name() == kind })
	}
}

func (r *region) startSilo(i int) error {
	s, err := silo.Start(r.w.ctx, r.configs[i])
	r.w.locked(func() { r.silos[i] = s })
	return err
}

// kill ends a silo as SIGKILL would, unless it is down.
func (r *region) kill(i int) {
	s := r.silos[i]
	if s == nil {
		return
	}

	r.w.locked(func() { r.silos[i] = nil })
	r.network.Kill(s.Addr())
	dead, cancel := context.WithCancel(context.Background())
	cancel()
	_ = s.Stop(dead) // it reaches nobody
}

// restart kills a silo, and starts it with a changed Config.
func (r *region) restart(i int, change func(*silo.Config)) error {
	r.kill(i)
	settings := *r.configs[i].Region
	r.configs[i].Region = &settings
	change(&r.configs[i])
	return r.startSilo(i)
}

// destroy ends the whole region at once.
func (r *region) destroy() {
	if r.Client != nil {
		require.NoError(r.w.t, errors.Join(r.Close(), r.operator.Close()))
		r.Client = nil
	}

	for i := range r.silos {
		r.kill(i)
	}
}

// leader returns the number of the silo that leads ledger 0.
func (r *region) leader() int {
	addr := must(r.operator.Inspect(r.w.ctx, cluster.Inspection{})).LedgerLeader
	return slices.IndexFunc(r.configs, func(c silo.Config) bool { return c.Advertise == addr })
}

// cut loses all between two regions without a word, until heal.
func (w *world) cut(a, b string) {
	w.locked(func() { w.cuts[[2]string{a, b}], w.cuts[[2]string{b, a}] = true, true })
}

func (w *world) heal() { w.locked(func() { clear(w.cuts) }) }

// eventually waits for up to a minute. The condition may have been seen on one silo, so it then lets the others finish what they do
// at the same instant.
func (w *world) eventually(what string, holds func() bool) {
	w.t.Helper()
	for end := time.Now().Add(time.Minute); !holds(); time.Sleep(100 * time.Millisecond) {
		require.True(w.t, time.Now().Before(end), "waiting until %s", what)
	}
	synctest.Wait()
}

// awaitTotal waits until Total has a value in some regions.
func (w *world) awaitTotal(want int64, all ...*region) {
	w.t.Helper()
	for _, r := range all {
		w.eventually(fmt.Sprintf("the total in %s is %d", r.name, want), func() bool {
			n, err := Total.On(r).Value(w.ctx)
			return err == nil && n == want
		})
	}
}

// comment writes so many comments, each on a wine of its own.
func (r *region) comment(prefix string, n int) {
	for i := range n {
		must(GetAuthor(r, "ada").Comment(r.w.ctx, fmt.Sprint(prefix, i), "fine"))
	}
}

// wines counts the wines that have comments.
func (r *region) wines() (n int) {
	for _, err := range Comments.Keys(r.w.ctx, r) {
		require.NoError(r.w.t, err)
		n++
	}
	return n
}

func (w *world) comments(p variable.Place, wine string) []string {
	return sorted(Comments.At(p, wine).All(w.ctx))
}

func sorted(all iter.Seq[string], err error) []string { return slices.Sorted(must(all, err)) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// line takes the requests of one region to the silos of the others in turn, as a load balancer would.
type line struct {
	*world
	from string
}

// RoundTrip implements http.RoundTripper.
func (l line) RoundTrip(request *http.Request) (*http.Response, error) {
	var s *silo.Silo
	l.locked(func() {
		for r, i := l.at[request.URL.Host], 0; r != nil && s == nil && i < len(r.silos); i++ {
			l.turn++
			s = r.silos[l.turn%len(r.silos)]
		}
	})

	if s == nil {
		return nil, errors.New("connection refused")
	}

	ctx := request.Context()
	body, out := io.Pipe()
	a := &answer{line: l, ctx: ctx, sender: request.URL.Host, out: out, response: http.Response{Header: http.Header{}, Body: body}, began: make(chan struct{})}
	context.AfterFunc(ctx, func() { out.CloseWithError(ctx.Err()) })

	go func() {
		defer out.Close()
		s.RegionHandler().ServeHTTP(a, request)
		a.WriteHeader(http.StatusOK)
	}()

	<-a.began
	return &a.response, nil
}

// answer is a response whose body is read while the handler writes it.
type answer struct {
	line
	ctx      context.Context
	sender   string
	out      io.Writer
	response http.Response
	began    chan struct{}
}

func (a *answer) Header() http.Header { return a.response.Header }
func (a *answer) Flush()              {}

func (a *answer) WriteHeader(status int) {
	if a.response.StatusCode != 0 {
		return
	}

	a.response.StatusCode = status
	if status != http.StatusOK {
		a.locked(func() { a.refusals++ })
	}

	close(a.began)
}

func (a *answer) Write(b []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	var passes <-chan time.Time
	a.locked(func() {
		if !a.cuts[[2]string{a.sender, a.from}] {
			passes = time.After(a.delay)
		}
	})

	select {
	case <-passes:
		return a.out.Write(b)
	case <-a.ctx.Done():
		return 0, a.ctx.Err()
	}
}
