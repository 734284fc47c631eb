package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	v1 "github.com/martinelli-go/martinelli/integration/life/internal/club/v1"
	v2 "github.com/martinelli-go/martinelli/integration/life/internal/club/v2"
	wrong "github.com/martinelli-go/martinelli/integration/life/internal/club/wrong"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

// This file drives the application and remembers what it must show. For each feature and key it keeps the numbers of the
// rounds that wrote there, and Feature.Want computes the expected result from them. Tasks are retried, because silos may be
// away. But a wrong value fails at once, unless the feature may lag. The rest of the file opens the devices and sessions
// that features ask for.

// build is a version of the application: package shop, and one of package club.
type build int

const (
	first build = iota
	second
	misfit // reads a variable as another type
)

func (b build) grains() []grains.Kind {
	return slices.Concat(shop.Grains(), login.Grains(), []func() []grains.Kind{v1.Grains, v2.Grains, wrong.Grains}[b]())
}

func (b build) shared() []grains.Kind {
	return slices.Concat(shop.Shared(), []func() []grains.Kind{v1.Shared, v2.Shared}[b]())
}

func (b build) features() []probe.Feature {
	return slices.Concat(shop.Features(), []func() []probe.Feature{v1.Features, v2.Features}[b]())
}

// world is a cluster, of processes or under simulated time.
type world interface {
	DeadLetters(ctx context.Context, q cluster.DeadLetterQuery) (cluster.DeadLetterPage, error)
	RetryDeadLetters(ctx context.Context, ids ...string) error
	Data(ctx context.Context) (*cluster.Data, error)
	// client returns a client of a build, which stays connected.
	client(ctx context.Context, b build) (grains.Caller, error)
	// whole reports whether all silos are up and have one build.
	whole() bool
	// store sets where a device keeps its data.
	store(name string, c *edge.Config) error
	// dial connects a principal to a silo that is up.
	dial(ctx context.Context, principal string) (session.Conn, error)
	SignIn(ctx context.Context, person string) (principal string, err error)
	// Revoke calls that method of a silo that is up.
	Revoke(ctx context.Context, principal string) error
	Post(ctx context.Context, path, key, body string) (status int, answer string, err error)
}

// history has the rounds that each feature has written at each key.
type history map[string]map[string][]int64

func (h history) clone() history {
	c := history{}
	for name, keys := range h {
		c[name] = maps.Clone(keys) // lists are never changed in place
	}
	return c
}

// application uses all features of a cluster, and knows what they must show. It is a probe.Site.
type application struct {
	world
	build   build // of its client
	last    int64 // the number of the last round
	rounds  int
	checks  atomic.Int64
	written history
	stopped map[string]bool // features that are no longer used

	mu      sync.Mutex
	phone   *edge.Node
	devices map[string]bool     // those that are closed between rounds
	claims  map[string][]string // the work that each idempotency key was given to
}

func newApplication(w world) *application {
	return &application{world: w, written: history{}, stopped: map[string]bool{}, devices: map[string]bool{}, claims: map[string][]string{}}
}

// count returns the rounds and checks since it was last called.
func (a *application) count() (rounds int, checks int64) {
	rounds = a.rounds
	a.rounds = 0
	return rounds, a.checks.Swap(0)
}

// round checks all that was written, writes each feature at an old key and at a new one, and checks those.
func (a *application) round(ctx context.Context) error {
	if err := a.check(ctx, "old data", nil); err != nil {
		return err
	}

	keys, writes := a.nextRound()
	if err := a.perform(ctx, fmt.Sprint("writing round ", a.last), writes); err != nil {
		return err
	}

	return a.check(ctx, "new data", keys)
}

// nextRound returns the writes of a new round. Checks expect them from now on.
func (a *application) nextRound() (keys []string, writes []task) {
	a.last++
	a.rounds++
	keys = []string{probe.Kept, fmt.Sprint("round ", a.last)}
	for _, f := range a.features() {
		for _, key := range keys {
			if f.Write == nil || f.Single && key != probe.Kept {
				continue
			}

			if a.written[f.Name] == nil {
				a.written[f.Name] = map[string][]int64{}
			}

			a.written[f.Name][key] = append(slices.Clip(a.written[f.Name][key]), a.last)
			writes = append(writes, task{f, key, a.written[f.Name][key], f.Write})
		}
	}

	return keys, writes
}

// features lists those that must work now.
func (a *application) features() []probe.Feature {
	all := a.build.features()
	whole := a.whole()
	if p, ok := a.world.(*processes); ok { // Simulated silos serve no dashboard.
		all = append(all, p.edits()...)
	}

	return slices.DeleteFunc(all, func(f probe.Feature) bool { return f.Fragile && !whole || a.stopped[f.Name] })
}

// check reads some keys of each feature; with nil, all.
func (a *application) check(ctx context.Context, what string, keys []string) error {
	var reads []task
	for _, f := range a.features() {
		for key, rounds := range a.written[f.Writer()] {
			if (keys == nil || slices.Contains(keys, key)) && (!f.Single || key == probe.Kept) {
				reads = append(reads, task{f, key, rounds, func(ctx context.Context, u probe.Use) error { return compare(ctx, f, u) }})
			}
		}
	}

	a.checks.Add(int64(len(reads)))
	return errors.Join(a.perform(ctx, what, reads), a.checkClaims())
}

func compare(ctx context.Context, f probe.Feature, u probe.Use) error {
	got, err := f.Read(ctx, u)
	want := f.Want(u.Rounds)
	if err != nil || slices.Equal(got, want) {
		return err
	}

	err = fmt.Errorf("it shows %v, and must show %v", got, want)
	if !f.Lags {
		return final{err}
	}

	return err
}

// rest stops the features that cost time although nobody calls.
func (a *application) rest(ctx context.Context) error {
	var stops []task
	for _, f := range a.features() {
		if f.Stop != nil {
			a.stopped[f.Name], stops = true, append(stops, task{f, probe.Kept, nil, f.Stop})
		}
	}

	return errors.Join(a.perform(ctx, "stopping", stops), a.closePhone())
}

// task is something to do with a feature at a key.
type task struct {
	feature probe.Feature
	key     string
	rounds  []int64
	do      func(context.Context, probe.Use) error
}

// atOnce is how many tasks run at a time.
const atOnce = 128

// perform insists on tasks, and returns an error for each that fails.
func (a *application) perform(ctx context.Context, what string, tasks []task) error {
	c, err := a.client(ctx, a.build)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	errs := make([]error, len(tasks))
	var all errgroup.Group
	all.SetLimit(atOnce)

	for i, t := range tasks {
		all.Go(func() error {
			u := a.use(c, t.key, t.rounds...)
			errs[i] = insist(ctx, fmt.Sprintf("%s: %s at %q", what, t.feature.Name, t.key), func(ctx context.Context) error { return t.do(ctx, u) })
			return nil
		})
	}

	_ = all.Wait() // errs has the errors
	return errors.Join(errs...)
}

func (a *application) use(c grains.Caller, key string, rounds ...int64) probe.Use {
	return probe.Use{Caller: c, Site: a, Key: key, Rounds: rounds, Progress: &probe.Progress{Once: new(variable.Once)}}
}

const (
	// patience is how long anything may take to work. The machine may be busy.
	patience = 90 * time.Second
	// oneTry bounds a try.
	oneTry = 15 * time.Second
)

// final is an error that trying again would hide.
type final struct{ error }

// insist tries until it succeeds, or its patience ends.
func insist(ctx context.Context, what string, try func(context.Context) error) (last error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	for pause := 25 * time.Millisecond; ; pause = backoff.Next(pause, 400*time.Millisecond) {
		bounded, cancel := context.WithTimeout(ctx, oneTry)
		err := try(bounded)
		cancel()

		if err == nil {
			return nil
		}

		if last == nil || ctx.Err() == nil { // a try that was cut off says less than the one before
			last = fmt.Errorf("%s: %w", what, err)
		}

		if errors.As(err, new(final)) {
			return last
		}
		if !backoff.Sleep(ctx, pause) {
			return last
		}
	}
}

// Claim implements probe.Site.
func (a *application) Claim(key, work string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !slices.Contains(a.claims[key], work) {
		a.claims[key] = append(a.claims[key], work)
	}
}

func (a *application) checkClaims() error {
	a.mu.Lock()
	defer a.mu.Unlock()

	var errs []error
	for key, work := range a.claims {
		if len(work) > 1 {
			errs = append(errs, fmt.Errorf("the idempotency key %q was given to each of %q", key, work))
		}
	}

	return errors.Join(errs...)
}

// openDevice opens the store of a device.
func (a *application) openDevice(ctx context.Context, name string, online bool, c edge.Config) (*edge.Node, error) {
	principal := shop.Customer
	if strings.HasPrefix(name, shop.FriendPrefix) {
		principal = name
		c.Friends = friends.Enable(friends.Config{})
	}

	c.Keep = 10 * months
	if online {
		a.signIn(principal, &c)
	}

	if err := a.store(name, &c); err != nil {
		return nil, err
	}

	return edge.Open(context.WithoutCancel(ctx), c)
}

// signIn has a device connect as a principal.
func (a *application) signIn(principal string, c *edge.Config) {
	c.Sync = "wss://silos/edge"
	c.Dial = func(ctx context.Context, _ string) (session.Conn, error) { return a.dial(ctx, principal) }
}

// greet returns a session of a principal that no device uses.
func (a *application) greet(ctx context.Context, principal string) (*session.Session, error) {
	c, err := a.dial(ctx, principal)
	if err != nil {
		return nil, err
	}

	if _, err := session.Greet(ctx, c, session.Hello{}); err != nil {
		_ = c.Close() // it has failed already
		return nil, err
	}

	s := session.New(c, session.Config{})
	s.Start()
	return s, nil
}

// Ticket implements probe.Site.
func (a *application) Ticket(ctx context.Context, principal string) (string, error) {
	s, err := a.greet(ctx, principal)
	if err != nil {
		return "", err
	}
	defer s.Close(nil)

	b, err := s.Request(ctx, session.ServiceTicket, session.Control, nil)
	if err != nil {
		return "", err
	}

	ticket, err := peering.DecodeTicket(b)
	if err != nil {
		return "", err
	}

	return fmt.Sprintf("%x", ticket.Group), nil
}

// months is how long an old device was away.
const months = 100 * 24 * time.Hour

// Phone implements probe.Site.
func (a *application) Phone(ctx context.Context) (_ *edge.Node, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.phone == nil {
		a.phone, err = a.openDevice(ctx, "phone", true, edge.Config{Grains: shop.Shared()})
	}

	return a.phone, err
}

func (a *application) closePhone() (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.phone != nil {
		err = a.phone.Close()
		a.phone = nil
	}

	return err
}

// OnDevice implements probe.Site.
func (a *application) OnDevice(ctx context.Context, name string, online bool, f func(*edge.Node) error) error {
	a.mu.Lock()
	a.devices[name] = true
	a.mu.Unlock()

	n, err := a.openDevice(ctx, name, online, edge.Config{Grains: shop.Shared()})
	if err != nil {
		return err
	}

	return errors.Join(f(n), n.Close())
}
