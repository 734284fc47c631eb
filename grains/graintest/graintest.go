package graintest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/state"
)

// This file starts, stops and restarts the silos of a Cluster, and waits for them to settle. A silo keeps its address and its
// silo.Memory across restarts, so it finds the data that it had made durable. Helpers fail the test instead of returning an
// error.

// Cluster is a cluster in memory. It is also a client of that cluster, and so a grains.Caller. It is stopped when the test ends.
// If the test fails, its output contains the last 256 KiB of what the cluster logged, at warning level and above.
type Cluster struct {
	*cluster.Client
	t       testing.TB
	network *silo.Network
	region  *silo.Region // nil unless StartRegions has started the cluster
	disks   *disks       // nil unless the test runs under martinelli test
	silos   []*member
	logger  *slog.Logger
	log     *logBuffer // what logger has written
	kinds   []grains.Kind
	claims  func(principal string) grains.Claims // may be nil

	mu       sync.Mutex // guards devices, their connections, member.dialTarget and operator
	devices  []*Device
	operator *cluster.Operator // nil until a test asks for it

	dropsMu sync.Mutex          // guards drops, and is taken before the network's lock
	drops   map[direction]Fault // the faults that currently drop the messages of each direction
}

// member is one silo of the cluster, across its restarts.
type member struct {
	config silo.Config
	silo   *silo.Silo // nil while the silo is down
	// dialTarget is the silo as devices see it. It is separate from silo because devices dial from their own goroutines.
	dialTarget *silo.Silo
}

// timeout bounds every step, so that a cluster that hangs fails its test.
const timeout = 30 * time.Second

// maxLag limits Config.Lag. It is half of the time without messages after which a view considers its operator unreachable.
const maxLag = time.Second

// Start starts a cluster with the given number of silos, which all host kinds. The test fails if the cluster does not start.
func Start(t testing.TB, silos int, kinds []grains.Kind) *Cluster {
	t.Helper()
	return StartWith(t, Config{Silos: silos, Grains: kinds})
}

// Config describes a cluster for [StartWith].
type Config struct {
	// Silos is the number of silos. Default 1.
	Silos int
	// Grains lists the kinds that every silo hosts, and that the client and the devices know. As with the list of kinds that the
	// generated function Shared returns, the client and the devices have the schema for queries only for packages that import
	// grains/query.
	Grains []grains.Kind
	// Labels holds the labels of each silo, in order. Silos beyond its length have none. See silo.Config.Labels.
	Labels []map[string]string
	// Incoming and Outgoing are the interceptors of every silo. Outgoing also applies to the client. See [grains.Interceptor].
	Incoming, Outgoing []grains.Interceptor
	// Lag makes replicas of variables, views and queries reflect a write with a delay, as they do in production. Each hop takes
	// between half of Lag and Lag: to another replica, into a view, and from silo to silo or to the client. It is at most a
	// second. Default: none. Calls and transactions are not delayed, and a replica shows its own writes at once. A write needs
	// one hop to another replica, one into a view or query, and one more for each silo or client on its way.
	Lag time.Duration
	// Seed determines the lag of each hop. [Explore] sets it to the seed that it runs. It does not determine where replicas and
	// operators are placed.
	Seed uint64
	// ClaimsOf returns the claims of a [Device], as for silo.WithClaims. It is called for each connection. Default: none.
	ClaimsOf func(principal string) grains.Claims
	// The other fields correspond to the fields with the same names in silo.Config. They apply to every silo, with the same
	// defaults. MaxMessage also applies to the client. The client has no certificate, so its Principal is empty. A [Device] has a
	// principal.
	MaxMessage, Queue, Calls, CallBytes int
	Ledgers, LedgerReplicas             int
	IdleAfter, ReaderPause, Forget      time.Duration
	BalanceEvery, ActivationTimeout     time.Duration
	Authorize                           func(ctx context.Context, c grains.Call) error
	AuthorizeRead                       func(ctx context.Context, r grains.Reading) error
	AuthorizeEvents, AuthorizeRanges    bool
	FixedPlacement                      bool
	Rules                               []rules.Rule
	Friends                             *silo.Friends
	Streams                             grains.EventProvider
	States                              state.Provider
	Files                               seam.Provider
	Services                            []silo.Service
	Accounts                            silo.Accounts
	Quota                               silo.Quota
	QuotaOf                             func(principal string) silo.Quota
}

// StartWith is Start for clusters that need more settings.
func StartWith(t testing.TB, config Config) *Cluster {
	t.Helper()
	return startOn(t, config, silo.NewNetwork(), nil, nil)
}

// startOn starts a cluster, which may be a region. disks may be nil.
func startOn(t testing.TB, config Config, network *silo.Network, region *silo.Region, disks *disks) *Cluster {
	t.Helper()

	heapBallast()
	silos := max(config.Silos, 1)
	kinds := asShared(config.Grains)
	out := &logBuffer{t: t}
	t.Cleanup(out.end) // runs after stop

	c := &Cluster{
		t:       t,
		kinds:   kinds,
		claims:  config.ClaimsOf,
		network: network,
		region:  region,
		disks:   disks,
		logger:  slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}

	c.log = out
	c.drops = map[direction]Fault{}
	require.True(t, config.Lag >= 0 && config.Lag <= maxLag, "Lag is %v, and must be between 0 and %v: use Delay for a slower link", config.Lag, maxLag)

	if config.Lag > 0 {
		c.network.Lag(config.Lag, config.Seed)
	}

	var addrs []string
	for i := range silos {
		addrs = append(addrs, fmt.Sprintf("silo-%d:%d", i, 7000+10*i))
	}

	for _, addr := range addrs {
		c.silos = append(c.silos, &member{config: silo.Config{Advertise: addr, Join: strings.Join(addrs, ","), Memory: silo.NewMemory()}})
	}

	for i := range silos {
		c.configure(i, config)
	}
	t.Cleanup(c.stop)
	t.Cleanup(out.endIfFailed) // runs before stop, whose elections would add warnings that have nothing to do with the failure
	c.startTogether(c.silos)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()

	client, err := c.network.Connect(ctx, cluster.Config{
		Silos:      strings.Join(addrs, ","),
		Grains:     kinds,
		Logger:     c.logger,
		Outgoing:   config.Outgoing,
		MaxMessage: config.MaxMessage,
	})
	require.NoError(t, err)

	c.Client = client
	c.awaitBootstrap()
	return c
}

// configure sets the configuration with which the i-th silo starts. The silo keeps its address and its data.
func (c *Cluster) configure(i int, config Config) {
	c.t.Helper()
	require.LessOrEqual(c.t, len(config.Labels), len(c.silos), "Labels has more entries than there are silos")
	m := c.silos[i]

	c.mu.Lock()
	defer c.mu.Unlock()

	disk := m.config.Disk
	m.config = silo.Config{
		Grains: config.Grains, Advertise: m.config.Advertise, Join: m.config.Join,
		Network: c.network, Region: c.region, Memory: m.config.Memory, Logger: c.logger,
		Incoming: config.Incoming, Outgoing: config.Outgoing,
		MaxMessage: config.MaxMessage, Queue: config.Queue, Calls: config.Calls, CallBytes: config.CallBytes,
		ActivationTimeout: config.ActivationTimeout,
		IdleAfter:         config.IdleAfter, ReaderPause: config.ReaderPause, Authorize: config.Authorize, Streams: config.Streams,
		AuthorizeRead: config.AuthorizeRead, AuthorizeEvents: config.AuthorizeEvents, AuthorizeRanges: config.AuthorizeRanges,
		Rules: config.Rules, Friends: config.Friends,
		States: config.States, Files: config.Files, Services: config.Services, Accounts: config.Accounts,
		Ledgers: config.Ledgers, LedgerReplicas: config.LedgerReplicas, Forget: config.Forget,
		Quota: config.Quota, QuotaOf: config.QuotaOf, BalanceEvery: config.BalanceEvery, FixedPlacement: config.FixedPlacement,
	}

	if c.disks != nil {
		c.disks.attach(&m.config, disk)
	}
	if i < len(config.Labels) {
		m.config.Labels = config.Labels[i]
	}
}

// startTogether starts silos concurrently, because none serves without a majority.
func (c *Cluster) startTogether(silos []*member) {
	var wg sync.WaitGroup
	for _, m := range silos {
		wg.Go(func() { c.start(m) })
	}

	wg.Wait()
	for _, m := range silos {
		require.NotNil(c.t, m.silo, "a silo did not start")
	}
}

func (c *Cluster) start(m *member) {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()

	s, err := silo.Start(ctx, m.config)
	if err != nil {
		c.t.Errorf("starting silo %s: %v", m.config.Advertise, err)
		return
	}

	m.silo = s
	c.mu.Lock()
	defer c.mu.Unlock()

	m.dialTarget = s
}

// maxVoters is the maximum number of Raft voters. The number of voters is odd, unless it is two.
const maxVoters = 5

// awaitBootstrap waits until the client knows the silos that are up, and no slot is moving between them. It also waits for the
// voters, because silos start serving before the membership lists its voters, which is one more membership change.
func (c *Cluster) awaitBootstrap() {
	c.t.Helper()
	want := min(len(c.silos), maxVoters)
	if want > 2 && want%2 == 0 {
		want--
	}

	bootstrapped := func() bool {
		table := c.View()
		voters := slices.DeleteFunc(table.Living(), func(m view.Member) bool { return !m.Voter })
		return c.isStableMembership(table) && len(voters) >= want
	}
	require.Eventually(c.t, bootstrapped, timeout, 10*time.Millisecond, "waiting for %d silos to share the slots", len(c.silos))
}

// Settle waits until all silos that are up serve, all others have been removed, and no grain moves. It requires a
// majority, and a network without faults.
func (c *Cluster) Settle() {
	c.t.Helper()
	require.Eventually(c.t, func() bool { return c.settled(c.View()) }, 2*timeout, 50*time.Millisecond, "waiting for the silos that are up to share the slots")
}

// settled reports whether the membership table shows a cluster that has settled, as Settle defines it. It trusts the table only
// if it is the newest version at every silo. An older version may list an incarnation that has ended, or a slot that was still
// moving.
func (c *Cluster) settled(table *view.Table) bool {
	if !c.isStableMembership(table) {
		return false
	}

	for _, m := range c.silos {
		if m.silo == nil {
			continue
		}
		if m.get("/readyz").Code != http.StatusOK {
			return false
		}
		if version, ok := m.membershipVersion(); !ok || version != table.Number {
			return false
		}
	}

	return true
}

// isStableMembership reports whether a membership lists exactly the silos that are up, and no slot is moving.
func (c *Cluster) isStableMembership(table *view.Table) bool {
	live := table.Living()
	up := 0
	for _, m := range c.silos {
		if m.silo == nil {
			continue
		}

		up++
		if !slices.ContainsFunc(live, m.isActiveAs) {
			return false
		}
	}

	return len(live) == up && table.Settled()
}

func (m *member) isActiveAs(listed view.Member) bool {
	return listed.Addr == m.config.Advertise && listed.State == view.Active
}

var versionMetric = regexp.MustCompile(`(?m)^martinelli_membership_version (.+)$`)

// membershipVersion returns the newest version that the silo knows. It knows none while it joins.
func (m *member) membershipVersion() (uint64, bool) {
	found := versionMetric.FindStringSubmatch(m.get("/metrics").Body.String())
	if found == nil {
		return 0, false
	}

	version, err := strconv.ParseFloat(found[1], 64)
	return uint64(version), err == nil
}

// get sends a GET request to the silo's monitoring endpoint.
func (m *member) get(path string) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	m.silo.Handler().ServeHTTP(response, httptest.NewRequest(http.MethodGet, path, nil))
	return response
}

// Silo returns the i-th silo, so that a test can make calls from it. It returns nil while the silo is down.
func (c *Cluster) Silo(i int) *silo.Silo { return c.silos[i].silo }

// Kill ends the i-th silo as SIGKILL would: it sends nothing more, and keeps only what it has made durable, which
// Restart uses. Kill does not wait until the other silos notice.
func (c *Cluster) Kill(i int) {
	c.t.Helper()
	m := c.silos[i]
	require.NotNil(c.t, m.silo, "silo %d is down already", i)

	c.network.Kill(m.config.Advertise)
	if c.disks != nil {
		m.config.Disk = c.disks.cutPower(m.config.Disk)
	}

	c.disconnectDevices(m)
	cancelled, cancel := context.WithCancel(context.Background())
	cancel()
	_ = m.silo.Stop(cancelled) // the silo cannot send anything, and the cancelled context skips all waiting
	m.silo = nil
	c.Resume(i)
}

// Stop stops the i-th silo gracefully: its grains move to the others first. See silo.Silo.Stop.
func (c *Cluster) Stop(ctx context.Context, i int) error {
	m := c.silos[i]
	if m.silo == nil {
		return fmt.Errorf("silo %d is down already", i)
	}

	c.network.Wake() // keeps the silos from skipping their periodic work during Advance
	defer func() { m.silo = nil }()
	defer c.disconnectDevices(m)

	return m.silo.Stop(ctx)
}

func (c *Cluster) halt(m *member) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	// The test may have left the cluster without a majority, and its variables are no longer needed.
	if err := m.silo.Stop(ctx); err != nil && !errors.Is(err, silo.ErrNotHandedOver) {
		c.t.Errorf("stopping silo %s: %v", m.config.Advertise, err)
	}

	m.silo = nil
}

// Restart starts the i-th silo again, with what it had made durable, and waits until it serves.
func (c *Cluster) Restart(i int) {
	c.t.Helper()
	m := c.silos[i]
	require.Nil(c.t, m.silo, "silo %d is up", i)

	c.network.Wake()
	c.start(m)
	require.NotNil(c.t, m.silo)
}

// Operator returns an administrator's client of the cluster, to test what you do with backups and stored values. It is
// closed with the cluster.
func (c *Cluster) Operator() *cluster.Operator {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.operator == nil {
		var err error
		config := cluster.Config{Silos: c.silos[0].config.Join, Listen: "operator:1", Network: c.network.Messages, Logger: c.logger}
		c.operator, err = cluster.Operate(c.t.Context(), config, "")
		require.NoError(c.t, err)
	}

	return c.operator
}

func (c *Cluster) stop() {
	c.closeDevices()
	c.Heal()
	if c.operator != nil {
		if err := c.operator.Close(); err != nil {
			c.t.Errorf("closing the cluster.Operator: %v", err)
		}
	}

	if c.Client != nil {
		if err := c.Client.Close(); err != nil {
			c.t.Errorf("closing the client: %v", err)
		}
	}

	for _, m := range c.silos {
		if m.silo != nil {
			c.halt(m)
		}
	}
}

// logBuffer keeps the tail of the cluster's log, and prints it at the end of a failed test. It drops anything that is written
// later, because connections may still log as they close, and writing to a finished test panics.
type logBuffer struct {
	mu    sync.Mutex
	t     testing.TB // nil once the test has ended
	lines [][]byte
	size  int
}

// maxLogBytes is how many bytes of the log are kept.
const maxLogBytes = 256 << 10

func (o *logBuffer) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.t == nil {
		return len(b), nil
	}

	o.lines = append(o.lines, bytes.Clone(b))
	o.size = o.size + len(b)
	for o.size > maxLogBytes {
		o.size -= len(o.lines[0])
		o.lines = o.lines[1:]
	}

	return len(b), nil
}

// text returns the log so far.
func (o *logBuffer) text() string {
	o.mu.Lock()
	defer o.mu.Unlock()

	return string(unquoteStacks(bytes.Join(o.lines, nil)))
}

// endIfFailed prints the log if the test has failed, and then discards further output.
func (o *logBuffer) endIfFailed() {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.t != nil && o.t.Failed() {
		_, _ = o.t.Output().Write(unquoteStacks(bytes.Join(o.lines, nil)))
		o.t = nil
		o.lines = nil
	}
}

func (o *logBuffer) end() {
	o.endIfFailed()

	o.mu.Lock()
	defer o.mu.Unlock()

	o.t = nil
	o.lines = nil
}

// stackAttribute matches the attribute of a log line that holds the quoted stack of a panic.
var stackAttribute = regexp.MustCompile(` stack=("(?:[^"\\]|\\.)*")`)

// unquoteStacks restores the line breaks of the stacks in a log.
func unquoteStacks(log []byte) []byte {
	return stackAttribute.ReplaceAllFunc(log, func(found []byte) []byte {
		text, err := strconv.Unquote(string(found[len(" stack="):]))
		if err != nil {
			return found
		}
		return []byte("\n" + strings.TrimSuffix(text, "\n"))
	})
}
