package gateway

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/session"
)

// Package api asks a Reception for the Visitor that serves a request. A WebSocket gets a visitor of its own (Greet). A plain
// request is any other HTTP request. Its login is checked each time, but all plain requests of one principal with equal claims
// share one visitor (Visit), which counts as one session and ends when it is idle. Stay checks the login of a long request
// periodically.

// visitorIdleTime is the minimum time for which a shared visitor outlives its last plain request.
const visitorIdleTime = time.Minute

// Reception turns the requests of Silo.API into visitors. It checks logins and origins as a [Handler] does. Its refusals
// are a *session.Refused or a *wire.OverQuota.
type Reception struct {
	handler *Handler

	mu             sync.Mutex
	sharedVisitors map[visitorKey]*sharedVisitor
}

// visitorKey determines which requests share a visitor. A principal may have tokens with different claims, and each request is
// authorized by its own claims.
type visitorKey struct{ principal, claims string }

// sharedVisitor is the visitor that all plain requests of a principal with the same claims share.
type sharedVisitor struct {
	ready   chan struct{} // closed when visitor or err is set
	visitor *Visitor
	err     error

	// Reception.mu guards these.
	users int  // requests in progress
	used  bool // a request has ended since expire last checked
}

// NewReception is NewHandler for visitors. The error says which argument is invalid.
func NewReception(who func(*http.Request) (string, error), host func() *Host, logger *slog.Logger, config Config) (*Reception, error) {
	if config.Every <= 0 {
		config.Every = defaultEvery
	}
	h := newHandler("Silo.API", who, host, logger, config)
	return &Reception{handler: h, sharedVisitors: map[visitorKey]*sharedVisitor{}}, h.configErr
}

// Allows reports whether the request's origin may call.
func (rc *Reception) Allows(r *http.Request) bool { return rc.handler.allowsOrigin(r) }

// Shown returns the part of an error text that a caller may see.
func (rc *Reception) Shown(text string) string { return rc.handler.concealText(text) }

// Visit returns the visitor of a plain request, for use until done is called.
func (rc *Reception) Visit(r *http.Request) (_ *Visitor, done func(), _ error) {
	host := rc.handler.host()
	checked := checkedLogin{config: rc.handler.config, revocations: host.revocationCount()}
	var refused *session.Refused
	checked.principal, checked.claims, refused = rc.handler.identify(r)
	if refused != nil {
		return nil, nil, refused
	}
	if host == nil {
		return nil, nil, errUnavailable
	}

	key := visitorKey{checked.principal, claimsKey(checked.claims)}
	v, first := rc.join(key)
	if first {
		rc.open(key, v, host, checked)
	}

	<-v.ready
	if v.err != nil {
		return nil, nil, v.err
	}

	done = func() {
		rc.mu.Lock()
		defer rc.mu.Unlock()
		v.users = v.users - 1
		v.used = true
	}

	// A Revoke has happened while the login was checked. The shared visitor may have been created after the Revoke, which then
	// has not closed it.
	if host.revokedSince(checked) {
		done()
		return nil, nil, errUnavailable
	}

	return v.visitor, done, nil
}

func (h *Host) revokedSince(checked checkedLogin) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.revoked.revokedSince(checked.principal, checked.revocations)
}

func (rc *Reception) join(key visitorKey) (v *sharedVisitor, first bool) {
	rc.mu.Lock()
	defer rc.mu.Unlock()

	v = rc.sharedVisitors[key]
	if v == nil || v.hasEnded() {
		v = &sharedVisitor{ready: make(chan struct{}), err: errUnavailable}
		first = true
		rc.sharedVisitors[key] = v
	}

	v.users++
	return v, first
}

func (v *sharedVisitor) hasEnded() bool {
	select {
	case <-v.ready:
		return v.err != nil || v.visitor.Context().Err() != nil
	default:
		return false
	}
}

func (rc *Reception) open(key visitorKey, v *sharedVisitor, host *Host, checked checkedLogin) {
	defer func() { // Config.QuotaOf may panic.
		close(v.ready)
		go rc.expire(key, v)
	}()
	v.visitor, v.err = host.newVisitor(context.Background(), checked)
}

// expire closes and forgets a shared visitor when it has ended or is idle.
func (rc *Reception) expire(key visitorKey, v *sharedVisitor) {
	for ended := false; !ended; {
		ended = v.err != nil || !backoff.Sleep(v.visitor.Context(), visitorIdleTime)
		rc.mu.Lock()

		// The visitor is idle if no request is in progress, and none has ended during the last sleep.
		ended = ended || v.users == 0 && !v.used
		v.used = false
		if ended && rc.sharedVisitors[key] == v {
			delete(rc.sharedVisitors, key)
		}
		rc.mu.Unlock()
	}

	if v.err == nil {
		v.visitor.Close()
	}
}

// Greet returns the visitor of a WebSocket. The caller must close the visitor. The function hello waits for the client's token.
func (rc *Reception) Greet(r *http.Request, hello func(context.Context) (token string, err error)) (*Visitor, error) {
	h := rc.handler
	ctx, cancel := context.WithTimeout(context.Background(), helloTimeout)
	defer cancel()

	pending := h.pendingConns.enter(r.RemoteAddr, cancel)
	defer h.pendingConns.leave(pending)

	token, err := hello(ctx)
	if err != nil {
		return nil, err
	}

	h.pendingConns.markGreeted(pending)
	host := h.host()
	checked := checkedLogin{config: h.config, revocations: host.revocationCount(), sessionLimiter: &h.sessionLimiter}
	var refused *session.Refused
	checked.principal, checked.claims, refused = (&login{handler: h, request: r}).identify(ctx, token)
	if refused != nil {
		return nil, refused
	}
	if host == nil {
		return nil, errUnavailable
	}

	return host.newVisitor(ctx, checked)
}

// Stay returns the context of a long-lived request. The context ends with the request, with the visitor, and when the login is no
// longer valid. The function token asks the client for its current token; it is nil for a plain request.
func (rc *Reception) Stay(r *http.Request, v *Visitor, token func(context.Context) (string, error)) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(v.Context()) // Derived from the visitor's context, so that it has ended when Revoke returns.
	unlink := context.AfterFunc(r.Context(), func() { end(nil) })
	l := &login{handler: rc.handler, request: r.Clone(r.Context()), shared: token == nil}
	confirm := func() (err error) {
		checkCtx, cancel := context.WithTimeout(l.request.Context(), helloTimeout)
		defer cancel()

		currentToken := ""
		if token != nil {
			currentToken, err = token(checkCtx)
			if err != nil {
				return err
			}
		}

		return l.reconfirm(checkCtx, v.guest, currentToken)
	}

	go func() {
		defer unlink()

		for backoff.Sleep(ctx, v.guest.Every) {
			if err := confirm(); err != nil {
				end(err)
			}
		}
	}()

	return ctx, func() { end(nil) }
}
