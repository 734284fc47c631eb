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
// request is any other HTTP request. Its login is checked each time, but all plain requests of one principal with equal
// claims share one visitor (Visit), which counts as one session and ends when it is idle. Stay checks the login of a long
// request again and again.

// visitorIdleTime is how long at least the visitor of plain requests outlives the last of them.
const visitorIdleTime = time.Minute

// Reception turns the requests of Silo.API into visitors. It checks logins and origins as a [Handler] does. Its refusals
// are a *session.Refused or a *wire.OverQuota.
type Reception struct {
	handler *Handler

	mu             sync.Mutex
	sharedVisitors map[visitorKey]*sharedVisitor
}

// visitorKey says which requests share a visitor. A principal may have tokens with different claims, and each request is
// authorized by its own.
type visitorKey struct{ principal, claims string }

// sharedVisitor is the visitor that all plain requests of a principal with the same claims share.
type sharedVisitor struct {
	ready   chan struct{} // closed when one of the next two is set
	visitor *Visitor
	err     error

	// Reception.mu guards these.
	users int  // requests under way
	used  bool // a request has ended since expire has last looked
}

// NewReception is NewHandler for visitors. The error says which argument is wrong.
func NewReception(who func(*http.Request) (string, error), host func() *Host, logger *slog.Logger, config Config) (*Reception, error) {
	if config.Every <= 0 {
		config.Every = defaultEvery
	}
	h := newHandler("Silo.API", who, host, logger, config)
	return &Reception{handler: h, sharedVisitors: map[visitorKey]*sharedVisitor{}}, h.broken
}

// Allows says whether the request's origin may call.
func (d *Reception) Allows(r *http.Request) bool { return d.handler.allows(r) }

// Shown returns what a caller may see of the text of an error.
func (d *Reception) Shown(text string) string { return d.handler.shown(text) }

// Visit returns the visitor of a plain request, until done.
func (d *Reception) Visit(r *http.Request) (_ *Visitor, done func(), _ error) {
	host := d.handler.host()
	a := checkedLogin{config: d.handler.config, revocations: host.revocationCount()}
	var why *session.Refused
	a.principal, a.claims, why = d.handler.identify(r)
	if why != nil {
		return nil, nil, why
	}
	if host == nil {
		return nil, nil, errUnavailable
	}

	key := visitorKey{a.principal, claimsKey(a.claims)}
	v, first := d.join(key)
	if first {
		d.open(key, v, host, a)
	}

	<-v.ready
	if v.err != nil {
		return nil, nil, v.err
	}

	done = func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		v.users = v.users - 1
		v.used = true
	}

	// A Revoke has come while the login was checked. The shared visitor may be newer than that, and so would still serve.
	if host.revokedSince(a) {
		done()
		return nil, nil, errUnavailable
	}

	return v.visitor, done, nil
}

func (h *Host) revokedSince(a checkedLogin) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.revoked.since(a.principal, a.revocations)
}

func (d *Reception) join(key visitorKey) (v *sharedVisitor, first bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	v = d.sharedVisitors[key]
	if v == nil || v.isOver() {
		v = &sharedVisitor{ready: make(chan struct{}), err: errUnavailable}
		first = true
		d.sharedVisitors[key] = v
	}

	v.users++
	return v, first
}

func (v *sharedVisitor) isOver() bool {
	select {
	case <-v.ready:
		return v.err != nil || v.visitor.Context().Err() != nil
	default:
		return false
	}
}

func (d *Reception) open(key visitorKey, v *sharedVisitor, host *Host, a checkedLogin) {
	defer func() { // Config.QuotaOf may panic.
		close(v.ready)
		go d.expire(key, v)
	}()
	v.visitor, v.err = host.newVisitor(context.Background(), a)
}

// expire closes and forgets a shared visitor when it has ended or is idle.
func (d *Reception) expire(key visitorKey, v *sharedVisitor) {
	for over := false; !over; {
		over = v.err != nil || !backoff.Sleep(v.visitor.Context(), visitorIdleTime)
		d.mu.Lock()

		// The visitor is idle if no request is under way, and none has ended during the last pause.
		over = over || v.users == 0 && !v.used
		v.used = false
		if over && d.sharedVisitors[key] == v {
			delete(d.sharedVisitors, key)
		}
		d.mu.Unlock()
	}

	if v.err == nil {
		v.visitor.Close()
	}
}

// Greet returns the visitor of a socket, which the caller closes. Hello waits for the client's token.
func (d *Reception) Greet(r *http.Request, hello func(context.Context) (token string, err error)) (*Visitor, error) {
	h := d.handler
	ctx, cancel := context.WithTimeout(context.Background(), greetingTime)
	defer cancel()

	waiting := h.pendingConns.enter(r.RemoteAddr, cancel)
	defer h.pendingConns.leave(waiting)

	token, err := hello(ctx)
	if err != nil {
		return nil, err
	}

	h.pendingConns.greeted(waiting)
	host := h.host()
	a := checkedLogin{config: h.config, revocations: host.revocationCount(), sessionLimiter: &h.sessionLimiter}
	var why *session.Refused
	a.principal, a.claims, why = (&login{handler: h, request: r}).ask(ctx, token)
	if why != nil {
		return nil, why
	}
	if host == nil {
		return nil, errUnavailable
	}

	return host.newVisitor(ctx, a)
}

// Stay returns the context of a request that lasts. It ends with the request and the visitor, and when the login is no
// longer valid. Token asks the client for its present one; it is nil for a plain request.
func (d *Reception) Stay(r *http.Request, v *Visitor, token func(context.Context) (string, error)) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(v.Context()) // So Revoke has ended it when it returns.
	unlink := context.AfterFunc(r.Context(), func() { end(nil) })
	l := &login{handler: d.handler, request: r.Clone(r.Context()), shared: token == nil}
	confirm := func() (err error) {
		asking, cancel := context.WithTimeout(l.request.Context(), greetingTime)
		defer cancel()

		present := ""
		if token != nil {
			present, err = token(asking)
			if err != nil {
				return err
			}
		}

		return l.reconfirm(asking, v.guest, present)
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
