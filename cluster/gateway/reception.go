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

// Package api asks a Reception for the Visitor, or API session, that serves a request. A WebSocket gets an API session of its own
// (Greet). The login of any other request, a plain HTTP request, is checked each time, but all plain HTTP requests of one principal
// with equal claims share one API session (Visit), which counts as one session and ends when it is idle. Stay checks the login of a
// long request periodically.

// apiSessionIdleTime is the minimum time for which a shared API session outlives its last plain HTTP request.
const apiSessionIdleTime = time.Minute

// Reception turns the requests of Silo.API into API sessions. It checks logins and origins as a [Handler] does. Its refusals
// are a *session.Refused or a *wire.OverQuota.
type Reception struct {
	handler *Handler

	mu                sync.Mutex
	sharedAPISessions map[apiSessionKey]*sharedAPISession
}

// apiSessionKey determines which requests share an API session. A principal may have tokens with different claims, and each request is
// authorized by its own claims.
type apiSessionKey struct{ principal, claims string }

// sharedAPISession is the API session that all plain HTTP requests of a principal with the same claims share.
type sharedAPISession struct {
	ready      chan struct{} // closed when apiSession or err is set
	apiSession *Visitor
	err        error

	// Reception.mu guards these.
	users int  // requests in progress
	used  bool // a request has ended since expire last checked
}

// NewReception is NewHandler for API sessions. The error says which argument is invalid.
func NewReception(authenticate func(*http.Request) (string, error), host func() *Host, logger *slog.Logger, config Config) (*Reception, error) {
	if config.Every <= 0 {
		config.Every = defaultEvery
	}
	h := newHandler("Silo.API", authenticate, host, logger, config)
	return &Reception{handler: h, sharedAPISessions: map[apiSessionKey]*sharedAPISession{}}, h.configErr
}

// Allows reports whether the request's origin may call.
func (rc *Reception) Allows(r *http.Request) bool { return rc.handler.allowsOrigin(r) }

// Shown returns the part of an error text that a caller may see.
func (rc *Reception) Shown(text string) string { return rc.handler.redactText(text) }

// Visit returns the API session of a plain HTTP request, for use until done is called.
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

	key := apiSessionKey{checked.principal, claimsKey(checked.claims)}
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

	// A Revoke has happened while the login was checked. The shared API session may have been created after the Revoke, which then
	// has not closed it.
	if host.revokedSince(checked) {
		done()
		return nil, nil, errUnavailable
	}

	return v.apiSession, done, nil
}

func (h *Host) revokedSince(checked checkedLogin) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.revoked.revokedSince(checked.principal, checked.revocations)
}

func (rc *Reception) join(key apiSessionKey) (v *sharedAPISession, first bool) {
	rc.mu.Lock()
	defer rc.mu.Unlock()

	v = rc.sharedAPISessions[key]
	if v == nil || v.hasEnded() {
		v = &sharedAPISession{ready: make(chan struct{}), err: errUnavailable}
		first = true
		rc.sharedAPISessions[key] = v
	}

	v.users++
	return v, first
}

func (v *sharedAPISession) hasEnded() bool {
	select {
	case <-v.ready:
		return v.err != nil || v.apiSession.Context().Err() != nil
	default:
		return false
	}
}

func (rc *Reception) open(key apiSessionKey, v *sharedAPISession, host *Host, checked checkedLogin) {
	defer func() { // Config.QuotaOf may panic.
		close(v.ready)
		go rc.expire(key, v)
	}()
	v.apiSession, v.err = host.newAPISession(context.Background(), checked)
}

// expire closes and forgets a shared API session when it has ended or is idle.
func (rc *Reception) expire(key apiSessionKey, v *sharedAPISession) {
	for ended := false; !ended; {
		ended = v.err != nil || !backoff.Sleep(v.apiSession.Context(), apiSessionIdleTime)
		rc.mu.Lock()

		// The API session is idle if no request is in progress, and none has ended during the last sleep.
		ended = ended || v.users == 0 && !v.used
		v.used = false
		if ended && rc.sharedAPISessions[key] == v {
			delete(rc.sharedAPISessions, key)
		}
		rc.mu.Unlock()
	}

	if v.err == nil {
		v.apiSession.Close()
	}
}

// Greet returns the API session of a WebSocket. The caller must close the API session. The function hello waits for the client's token.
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

	h.pendingConns.markHelloReceived(pending)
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

	return host.newAPISession(ctx, checked)
}

// Stay returns the context of a long-lived request. The context ends with the request, with the API session, and when the login is no
// longer valid. The function token asks the client for its current token; it is nil for a plain HTTP request.
func (rc *Reception) Stay(r *http.Request, v *Visitor, token func(context.Context) (string, error)) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(v.Context()) // Derived from the API session's context, so that it has ended when Revoke returns.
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

		return l.reconfirm(checkCtx, v.node, currentToken)
	}

	go func() {
		defer unlink()

		for backoff.Sleep(ctx, v.node.Every) {
			if err := confirm(); err != nil {
				end(err)
			}
		}
	}()

	return ctx, func() { end(nil) }
}
