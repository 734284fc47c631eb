package gateway

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/internal/conceal"
	"github.com/martinelli-go/martinelli/cluster/internal/idempotency"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// All Handlers and Receptions of a silo share one Host. A node is a client or a device with a session. serve takes a connection
// whose login is checked, counts it against the quotas, sends the welcome (the answer to the hello, the first message of a node),
// lets each Part register its handlers, and starts the session. A silo that shuts down calls Drain and then Close. revoke.go has
// the methods that revoke sessions and permissions.

// Host holds the sessions of one incarnation of a silo. Set its fields before the first use. Its methods may be called from
// any goroutine.
type Host struct {
	// Cluster is the cluster's id, and MaxMessage the silo's Config.MaxMessage.
	Cluster    string
	MaxMessage int
	// Authorize and AuthorizeRead come from the silo's Config.
	Authorize     func(context.Context, wire.Access) error
	AuthorizeRead func(context.Context, wire.Reading) error
	Parts         []Part
	// Quotas limits the resources that each principal uses. Default: no limits.
	Quotas *Quotas
	// Keys stores the idempotency keys of API sessions. The host closes it. A host with API sessions requires it, and Quotas.
	Keys *idempotency.Store
	// Errors hides the parts of errors that no session may see. Default: nothing is hidden.
	Errors *conceal.Filter
	// Logins is notified (NoteClaims) when a login function returns claims. It may be nil.
	Logins *logins.Registry
	// Logger defaults to slog.Default().
	Logger *slog.Logger
	// Activity counts the requests of sessions, and may keep the latest. It may be nil.
	Activity *activity.Log
	// KeepWorkers serves the calls of API sessions on goroutines that are reused until Close.
	KeepWorkers bool
	// IsSuspended reports whether the host must refuse new sessions for now. It must not block, and may be nil.
	IsSuspended func() bool

	smallCallCount atomic.Int64 // the API sessions' small calls in progress whose memory no quota counts: see maxSmallCalls

	mu        sync.Mutex
	closed    bool
	nodes     map[*Guest]struct{}
	revoked   revocations
	rechecked recentVariables // the variables and views of recent calls of Recheck
	attached  sync.WaitGroup
	closeOnce sync.Once

	callPool callPool
}

var errUnavailable = &session.Refused{
	Reason: session.Unavailable,
	Detail: "the silo is starting, stopping, rejoining its cluster, or waiting for older silos to be upgraded",
}

// defaultEvery is the default of Config.Every: how long an authorization decision about a node stays valid.
const defaultEvery = 5 * time.Minute

// Serve welcomes a node that has sent its hello on c, and starts its session. It closes c if it fails. The parameter every
// becomes Guest.Every; zero means five minutes.
func (h *Host) Serve(ctx context.Context, c session.Conn, principal string, every time.Duration) (*Guest, error) {
	return h.serve(ctx, c, checkedLogin{principal: principal, config: Config{Every: every}, revocations: h.revocationCount()})
}

// checkedLogin is what the host needs to admit a node whose login has been checked.
type checkedLogin struct {
	principal      string
	claims         *wire.Claims
	config         Config
	seen           string // the encoded history markers (history_markers.go) from the node's hello (session.Hello.Seen)
	revocations    uint64 // Host.revocationCount before the check
	sessionLimiter *sessionLimiter
}

func (h *Host) serve(ctx context.Context, c session.Conn, checked checkedLogin) (_ *Guest, err error) {
	principal := checked.principal
	every := checked.config.Every
	if every <= 0 {
		every = defaultEvery
	}

	limits := session.Config{MaxMessage: max(16<<20, 2*h.MaxMessage), Panicked: h.logPanic, Shown: h.Errors.Error}
	sessionQuota, overQuota := h.Quotas.open(ctx, principal)
	if overQuota != nil {
		session.RefuseOverQuota(ctx, c, overQuota)
		return nil, overQuota
	} else if sessionQuota != nil {
		limits.Meter = sessionQuota
		limits.Budget = sessionQuota
	}

	s := session.New(c, limits)
	context.AfterFunc(s.Context(), sessionQuota.close)

	defer func() {
		if err != nil {
			s.Close(err)
		}
	}()

	g := &Guest{Principal: principal, Session: s, sessionQuota: sessionQuota, Every: every, Authorize: h.Authorize, AuthorizeRead: h.AuthorizeRead}
	g.noTransactions = checked.config.NoBlocks
	g.txnTimeout = checked.config.BlockTime
	g.errors = h.Errors
	g.activity = h.Activity
	g.claims.Store(checked.claims)

	if full := checked.sessionLimiter.admit(g); full != nil { // After the quota, so that a session that is refused or throttled evicts no other session.
		session.Refuse(ctx, c, full)
		return nil, full
	}

	welcome := session.Welcome{Cluster: h.Cluster, Principal: principal, MaxMessage: h.MaxMessage}
	for _, p := range h.Parts {
		if holds, ok := p.(*Holds); ok {
			welcome.Past, err = holds.welcome(ctx, g, checked.seen)
		}
	}

	welcome.Now = time.Now().UnixNano()
	if err != nil {
		refused := &session.Refused{Reason: session.Unavailable, Detail: h.Errors.Text(err.Error())}
		session.Refuse(ctx, c, refused)
		return nil, refused
	}

	if !h.add(g, checked.revocations) { // Before the welcome, so that a silo that shuts down tells every welcomed node the reason.
		session.Refuse(ctx, c, errUnavailable)
		return nil, errUnavailable
	}

	if err := s.Admit(ctx, c, welcome); err != nil {
		h.remove(g, nil)
		return nil, err
	}

	var detaches []func()
	started := false
	defer func() {
		if !started { // A part has panicked.
			s.Close(nil)
		}
		context.AfterFunc(s.Context(), func() { h.remove(g, detaches) })
	}()

	for _, p := range h.Parts {
		if detach := p.Attach(g); detach != nil {
			detaches = append(detaches, detach)
		}
	}

	s.Start()
	started = true
	return g, nil
}

// add registers a node. It returns false if the host is closed or suspended, or the principal was revoked while its login was checked.
func (h *Host) add(g *Guest, revocations uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	isSuspended := h.IsSuspended != nil && h.IsSuspended()
	if h.closed || isSuspended || h.revoked.revokedSince(g.Principal, revocations) { // The node tries again.
		return false
	}

	g.rechecked = &h.rechecked
	if h.revoked.revokedSince(g.Principal, 0) { // Its authorization hooks must see the change that caused the revocation.
		g.written.addAll(allVariables)
	}
	if h.nodes == nil {
		h.nodes = map[*Guest]struct{}{}
	}

	h.nodes[g] = struct{}{}
	h.attached.Add(1)
	return true
}

func (h *Host) remove(g *Guest, detaches []func()) {
	defer h.attached.Done()

	for _, detach := range slices.Backward(detaches) {
		detach()
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	delete(h.nodes, g)
}

func (h *Host) logger() *slog.Logger {
	if h.Logger == nil {
		return slog.Default()
	}
	return h.Logger
}

func (h *Host) logPanic(service session.Service, value any, stack []byte) {
	h.logger().Error("a handler of a session panicked", "service", service, "panic", value, "stack", string(stack))
}

// Sessions returns how many sessions there are.
func (h *Host) Sessions() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.nodes)
}

// drainTimeout is how long nodes may take to finish what they have begun.
const drainTimeout = 2 * time.Second

// Drain admits no more nodes, and ends each session as soon as its calls and transactions have their answers. So a silo that
// shuts down gracefully leaves no request with an unknown outcome. It waits for at most two seconds, or until ctx ends. Call
// Close afterwards.
func (h *Host) Drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()

	var wg sync.WaitGroup
	h.mu.Lock()
	h.closed = true

	for g := range h.nodes {
		wg.Go(func() {
			if g.apiSession != nil {
				g.apiSession.drain(ctx)
			} else {
				_, _ = g.Session.Request(ctx, session.ServiceLeaving, session.Control, nil) // The session is closed whatever the node answers.
			}

			g.Session.Close(errUnavailable)
		})
	}
	h.mu.Unlock()

	wg.Wait()
}

// Disconnect ends all sessions at once. Their nodes try again, at this silo or another.
func (h *Host) Disconnect() {
	h.mu.Lock()
	defer h.mu.Unlock()

	for g := range h.nodes {
		g.Session.Close(errUnavailable)
	}
}

// Close ends all sessions, waits until the parts have detached them, and closes the parts.
func (h *Host) Close() { h.closeOnce.Do(h.close) }

func (h *Host) close() {
	h.mu.Lock()
	h.closed = true
	h.mu.Unlock()

	h.Disconnect()
	h.attached.Wait()
	h.callPool.close()
	if h.Keys != nil {
		h.Keys.Close()
	}

	for _, p := range slices.Backward(h.Parts) {
		switch p := p.(type) {
		case interface{ Close() }:
			p.Close()
		case io.Closer:
			if err := p.Close(); err != nil {
				h.logger().Warn("closing what serves edge nodes", "error", err)
			}
		}
	}
}
