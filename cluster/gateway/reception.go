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

// visitTime is how long at least the visitor of plain requests outlives the last of them.
const visitTime = time.Minute

// Reception turns the requests of Silo.API into visitors. It checks logins and origins as a [Handler] does. Its refusals
// are a *session.Refused or a *wire.OverQuota.
type Reception struct {
	handler *Handler

	mu     sync.Mutex
	visits map[visitKey]*visit
}

// visitKey tells visits apart. A principal may have tokens with different claims, and each request is judged by its own.
type visitKey struct{ principal, claims string }

// visit is the visitor that all plain requests of a principal with the same claims share.
type visit struct {
	ready   chan struct{} // closed when one of the next two is set
	visitor *Visitor
	err     error

	// Reception.mu guards these.
	users int
	used  bool // since the last look
}

// NewReception is NewHandler for visitors. The error says which argument is wrong.
func NewReception(who func(*http.Request) (string, error), host func() *Host, logger *slog.Logger, config Config) (*Reception, error) {
	if config.Every <= 0 {
		config.Every = defaultEvery
	}
	h := newHandler("Silo.API", who, host, logger, config)
	return &Reception{handler: h, visits: map[visitKey]*visit{}}, h.broken
}

// Allows says whether the page that makes a request may.
func (d *Reception) Allows(r *http.Request) bool { return d.handler.allows(r) }

// Shown returns what a caller may see of the text of an error.
func (d *Reception) Shown(text string) string { return d.handler.shown(text) }

// Visit returns the visitor of a plain request, until done.
func (d *Reception) Visit(r *http.Request) (_ *Visitor, done func(), _ error) {
	host := d.handler.host()
	a := arrival{config: d.handler.config, revocations: host.revocationCount()}
	var why *session.Refused
	if a.principal, a.claims, why = d.handler.identify(r); why != nil {
		return nil, nil, why
	}
	if host == nil {
		return nil, nil, errUnavailable
	}
	key := visitKey{a.principal, claimsKey(a.claims)}
	v, first := d.join(key)
	if first {
		d.open(key, v, host, a)
	}
	if <-v.ready; v.err != nil {
		return nil, nil, v.err
	}
	done = func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		v.users, v.used = v.users-1, true
	}
	if host.revokedSince(a) {
		done()
		return nil, nil, errUnavailable
	}
	return v.visitor, done, nil
}

func (h *Host) revokedSince(a arrival) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.revoked.last[a.principal] > a.revocations
}

func (d *Reception) join(key visitKey) (v *visit, first bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if v = d.visits[key]; v == nil || v.isOver() {
		v, first = &visit{ready: make(chan struct{}), err: errUnavailable}, true
		d.visits[key] = v
	}
	v.users++
	return v, first
}

func (v *visit) isOver() bool {
	select {
	case <-v.ready:
		return v.err != nil || v.visitor.Context().Err() != nil
	default:
		return false
	}
}

func (d *Reception) open(key visitKey, v *visit, host *Host, a arrival) {
	defer func() { // Config.QuotaOf may panic.
		close(v.ready)
		go d.expire(key, v)
	}()
	v.visitor, v.err = host.visit(context.Background(), a)
}

// expire forgets a visit when it is over or idle.
func (d *Reception) expire(key visitKey, v *visit) {
	for over := false; !over; {
		over = v.err != nil || !backoff.Sleep(v.visitor.Context(), visitTime)
		d.mu.Lock()
		over, v.used = over || v.users == 0 && !v.used, false
		if over && d.visits[key] == v {
			delete(d.visits, key)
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
	waiting := h.lobby.enter(r.RemoteAddr, cancel)
	defer h.lobby.leave(waiting)
	token, err := hello(ctx)
	if err != nil {
		return nil, err
	}
	h.lobby.greeted(waiting)
	host := h.host()
	a := arrival{config: h.config, revocations: host.revocationCount(), seats: &h.seats}
	var why *session.Refused
	if a.principal, a.claims, why = (&login{handler: h, request: r}).ask(ctx, token); why != nil {
		return nil, why
	}
	if host == nil {
		return nil, errUnavailable
	}
	return host.visit(ctx, a)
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
			if present, err = token(asking); err != nil {
				return err
			}
		}
		return l.still(asking, v.guest, present)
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
