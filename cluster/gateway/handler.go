package gateway

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/conceal"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A Handler is the http.Handler of Silo.Edges. On the request's goroutine it accepts the WebSocket, waits for the node's
// hello, checks the origin, and asks the function who. Host.serve (host.go) then starts the session. From then on a timer
// checks the login again at each Config.Every. A Reception (reception.go) uses the same checks for Silo.API.

// Config says which sessions a handler admits. The zero value works.
type Config struct {
	// Origins are the origins whose pages may connect, besides the handler's own: "https://shop.example" or
	// "https://*.example". Such a page acts with the user's cookies, so list only origins that you trust.
	Origins []string
	// MaxSessions bounds the sessions. When there are that many, a principal with more than 64 gives way to others. As many
	// connections again, and at least 256, may wait to be admitted. Default 10,000.
	MaxSessions int
	// Every is the interval at which the application is asked again who a node is, and what it may hold. A revocation
	// takes up to that long without Silo.Revoke or Silo.Recheck. Default 5 minutes.
	Every time.Duration

	// RefuseAnonymous refuses a session whose principal is empty. Hooks cannot tell it from a client without a certificate.
	RefuseAnonymous bool
	// Prefix, such as "user:", is put before each principal, so that no session has the name of a certificate. It refuses
	// the empty principal too. A device that has connected before the prefix was set belongs to another principal then.
	Prefix string
	// Reserved are principals that no session may have: the names of certificates, if a Prefix comes too late.
	Reserved []string

	// NoBlocks refuses the atomic blocks that sessions begin. Grains that they call still begin their own.
	NoBlocks bool
	// BlockTime is how long the function of such a block may run and hold locks, all its attempts together. One that has
	// only waited for others gets up to twice as long. Default 10 seconds.
	BlockTime time.Duration
}

// greetingTime is how long a node may take to say hello, and the application to say who that is.
const greetingTime = 10 * time.Second

// Handler turns HTTP requests into sessions.
type Handler struct {
	name   string // of the method that has made it
	config Config
	who    func(*http.Request) (string, error)
	host   func() *Host
	logger *slog.Logger
	broken error // what is wrong with the arguments of NewHandler

	errors atomic.Pointer[conceal.Filter] // of the last host, because requests end while the silo stops

	pendingConns   pendingConns
	sessionLimiter sessionLimiter
}

// NewHandler returns a handler. Who is as for Silo.Edges. Host returns the host of the silo's incarnation, or nil while the
// silo does not serve. If an argument is wrong, the handler logs that and refuses every session.
func NewHandler(who func(*http.Request) (string, error), host func() *Host, logger *slog.Logger, configs ...Config) *Handler {
	return newHandler("Silo.Edges", who, host, logger, configs...)
}

func newHandler(name string, who func(*http.Request) (string, error), host func() *Host, logger *slog.Logger, configs ...Config) *Handler {
	h := &Handler{name: name, who: who, logger: logger}
	h.errors.Store(conceal.New(new(view.Holder), logger))

	h.host = func() *Host {
		now := host()
		if now != nil && now.Errors != h.errors.Load() {
			h.errors.Store(now.Errors)
		}
		return now
	}

	if len(configs) > 0 {
		h.config = configs[0]
	}
	if h.config.MaxSessions <= 0 {
		h.config.MaxSessions = 10_000
	}

	h.sessionLimiter.limit = h.config.MaxSessions
	h.pendingConns.capacity = max(h.config.MaxSessions, 256)
	h.broken = h.check(len(configs))
	if h.broken != nil {
		logger.Error("all sessions will be refused", "error", h.broken)
	}

	return h
}

func (h *Handler) check(configs int) error {
	if h.who == nil {
		return fmt.Errorf("the function who of %s is nil. Pass one that returns the principal of a request", h.name)
	}
	if configs > 1 {
		return fmt.Errorf("%d configurations were passed to Silo.Edges. Pass one", configs)
	}
	if h.config.BlockTime < 0 {
		return errors.New("the BlockTime of Silo.Edges is negative. Leave it zero for the default, or set NoBlocks")
	}

	for _, origin := range h.config.Origins {
		_, host, ok := strings.Cut(origin, "://")
		if _, err := path.Match(origin, ""); err != nil || !ok || strings.Contains(host, "/") {
			return fmt.Errorf("%q among the Origins of %s is no origin. Write it like https://shop.example", origin, h.name)
		}
	}

	return nil
}

// ServeHTTP returns as soon as the session has started, so that the HTTP server keeps nothing for it.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c, err := session.Accept(w, r)
	if err != nil {
		return // It has answered.
	}

	ctx, cancel := context.WithTimeout(context.Background(), greetingTime)
	defer cancel()

	v := h.pendingConns.enter(r.RemoteAddr, cancel)
	defer h.pendingConns.leave(v)

	if _, err := h.admit(ctx, c, r, v); err != nil {
		h.logger.Debug("a session was not admitted", "from", r.RemoteAddr, "error", err)
	}
}

// Pipe returns a connection in memory, which the handler serves as one that an empty request has opened. It does not count
// among Config.MaxSessions.
func (h *Handler) Pipe() session.Conn {
	near, far := session.Pipe()
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), greetingTime)
		defer cancel()
		_, _ = h.admit(ctx, far, &http.Request{Header: http.Header{}}, nil) // The near end learns of an error.
	}()

	return near
}

// admit starts a session on c, or closes it. V is nil if it does not count among MaxSessions.
func (h *Handler) admit(ctx context.Context, c session.Conn, r *http.Request, v *pendingConn) (*Guest, error) {
	refuse := func(why *session.Refused) (*Guest, error) {
		session.Refuse(ctx, c, why)
		return nil, why
	}

	hello, err := session.AwaitHello(ctx, c)
	if why, ok := errors.AsType[*session.Refused](err); ok {
		return refuse(why)
	}

	switch {
	case err != nil:
		return nil, errors.Join(err, c.Close())
	case h.broken != nil:
		return refuse(&session.Refused{Reason: session.Misconfigured, Detail: h.broken.Error()})
	case !h.allows(r):
		return refuse(&session.Refused{Reason: session.WrongOrigin, Detail: "the page is from " + r.Header.Get("Origin")})
	}

	h.pendingConns.greeted(v)
	l := &login{handler: h, request: r.Clone(context.Background()), byToken: hello.Token != ""}
	l.request.Body = http.NoBody
	l.request.GetBody = nil
	host := h.host()

	// Read before the login is checked, so that the host notices a Revoke that comes during the check.
	revocations := host.revocationCount()
	principal, claims, why := l.ask(ctx, hello.Token)
	if errors.Is(ctx.Err(), context.Canceled) { // It was evicted. That is no reason to log in again.
		return nil, errors.Join(ctx.Err(), c.Close())
	}
	if why != nil {
		return refuse(why)
	}
	if host == nil {
		return refuse(errUnavailable)
	}

	a := checkedLogin{principal: principal, claims: claims, config: h.config, seen: hello.Seen, revocations: revocations}
	if v != nil {
		a.sessionLimiter = &h.sessionLimiter
	}

	g, err := host.serve(ctx, c, a)
	if err == nil {
		l.reconfirmPeriodically(g)
	}

	return g, err
}

// allows says whether the request's origin may connect. Programs other than browsers name no origin, and pass.
func (h *Handler) allows(r *http.Request) bool {
	origin := strings.ToLower(r.Header.Get("Origin"))
	if origin == "" {
		return true
	}

	// Behind a proxy that ends TLS, the scheme of the request is not known.
	if u, err := url.Parse(origin); err == nil && strings.EqualFold(u.Host, r.Host) && (r.TLS == nil || u.Scheme == "https") {
		return true
	}

	for _, pattern := range h.config.Origins {
		if ok, _ := path.Match(strings.ToLower(pattern), origin); ok { // Patterns were checked.
			return true
		}
	}

	return false
}

// login keeps the request with which a guest has connected, so that the function who can be asked again.
type login struct {
	handler *Handler
	request *http.Request
	byToken bool // the hello had a token
	shared  bool // the guest serves other requests too, each with a login of its own
}

// ask asks the function who about the request, with the token as its bearer token if there is one.
func (l *login) ask(ctx context.Context, token string) (principal string, claims *wire.Claims, why *session.Refused) {
	r := l.request.Clone(ctx)
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	return l.handler.identify(r)
}

// identify asks the application who makes a request.
func (h *Handler) identify(r *http.Request) (principal string, claims *wire.Claims, why *session.Refused) {
	defer func() {
		if v := recover(); v != nil {
			h.logger.Error("the function who of "+h.name+" panicked", "panic", v, "stack", string(debug.Stack()))
			why = &session.Refused{Reason: session.Misconfigured, Detail: "the function who of " + h.name + " panicked"}
		}
	}()

	principal, claims, err := h.askWho(r)
	switch config := &h.config; {
	case err == errPrefix:
		return "", nil, &session.Refused{Reason: session.Misconfigured, Detail: err.Error()}
	case err != nil && (r.Context().Err() != nil || unanswered(err)):
		return "", nil, &session.Refused{Reason: session.Unavailable, Detail: "the login could not be checked: " + h.shown(wire.WithoutFate(err.Error()))}
	case err != nil:
	case principal == "" && (config.RefuseAnonymous || config.Prefix != ""):
		err = errors.New("the login names nobody")
	case slices.Contains(config.Reserved, config.Prefix+principal):
		err = errors.New("the name of the login is reserved")
	default:
		return config.Prefix + principal, claims, nil
	}

	return "", nil, &session.Refused{Reason: session.Denied, Detail: h.shown(err.Error())}
}

// shown returns what a caller may see of the text of an error.
func (h *Handler) shown(text string) string {
	return h.errors.Load().Text(text)
}

// unanswered says whether an error of the function who leaves open if the login is valid. No ticket ends because of that.
func unanswered(err error) bool {
	return !errors.Is(err, wire.ErrDenied) &&
		(errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, wire.ErrUnknown) || errors.Is(err, context.DeadlineExceeded))
}

// reconfirmPeriodically checks the login at each Guest.Every, and closes the session if the check fails.
func (l *login) reconfirmPeriodically(g *Guest) {
	life := g.Session.Context()

	// Each round asks the session's context to stop its timer. Stop withdraws that, so that a long session does not collect
	// them.
	var stop atomic.Pointer[func() bool]
	timer := time.AfterFunc(g.Every, func() {
		if stop := stop.Load(); stop != nil {
			(*stop)()
		}

		if err := l.confirm(g); err != nil {
			why, _ := err.(*session.Refused)
			// Peers ends the principal's tickets if a login that has one was refused.
			g.refused.Store(why != nil && why.Reason == session.Denied)
			g.Session.Close(err)
		} else if life.Err() == nil {
			l.reconfirmPeriodically(g)
		}
	})

	stop.Store(new(context.AfterFunc(life, func() { timer.Stop() })))
}

// confirm returns an error if the guest's login is no longer valid. A guest with a token is asked for its present one, so a
// login that was renewed keeps its session.
func (l *login) confirm(g *Guest) error {
	ctx, cancel := context.WithTimeout(g.Session.Context(), greetingTime)
	defer cancel()

	var token []byte
	if l.byToken {
		var err error
		token, err = g.Session.Request(ctx, session.ServiceToken, session.Control, nil)
		if err != nil {
			return fmt.Errorf("asking for the token again: %w", err)
		}
		if len(token) > session.MaxFrame {
			return &session.Refused{Reason: session.Denied, Detail: "the token is too long"}
		}
	}

	return l.reconfirm(ctx, g, string(token))
}

// reconfirm asks the function who again, and updates the guest's claims. It returns an error unless the principal is still
// the same.
func (l *login) reconfirm(ctx context.Context, g *Guest, token string) error {
	principal, claims, why := l.ask(ctx, token)
	switch {
	case why != nil:
		return why
	case principal != g.Principal:
		return &session.Refused{Reason: session.Denied, Detail: "the login is now that of another principal"}
	}

	return g.renew(claims, l.shared)
}
