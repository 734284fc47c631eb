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

// A Handler is the http.Handler of Silo.Edges. On the request's goroutine it accepts the WebSocket, waits for the hello (the first
// message) of the node (a client or a device), checks the origin, and calls the login function. Host.serve (host.go) then starts
// the session. From then on a timer checks the login again at intervals of Config.Every. A Reception (reception.go) uses the same
// checks for Silo.API.

// Config determines which sessions a handler admits. The zero value works.
type Config struct {
	// Origins are the origins whose pages may connect, besides the handler's own: "https://shop.example" or
	// "https://*.example". Such a page acts with the user's cookies, so list only origins that you trust.
	Origins []string
	// MaxSessions limits the number of sessions. At the limit, a principal with more than 64 sessions loses sessions to other
	// principals. The same number of connections, and at least 256, may additionally wait to be admitted. Default 10,000.
	MaxSessions int
	// Every is the interval at which the application is asked again who a node is, and what it may hold. A revocation
	// takes up to that long without Silo.Revoke or Silo.Recheck. Default 5 minutes.
	Every time.Duration

	// RefuseAnonymous refuses a session whose principal is empty. Hooks cannot distinguish such a session from a client without a
	// certificate.
	RefuseAnonymous bool
	// Prefix, such as "user:", is put before each principal, so that no session's principal equals that of a silo or a client
	// with a certificate. A prefix also refuses the empty principal. A device that has connected before the prefix was set then
	// belongs to a different principal.
	Prefix string
	// Reserved lists principals that no session may have. Use it for the principals in the certificates of silos and clients,
	// if it is too late to introduce a Prefix.
	Reserved []string

	// NoBlocks refuses the transactions that sessions begin. Grains that sessions call can still begin their own.
	NoBlocks bool
	// BlockTime is how long the function of a session's transaction may run and hold locks, over all its attempts. A transaction
	// that has only waited for other transactions gets up to twice as long. Default 10 seconds.
	BlockTime time.Duration
}

// helloTimeout is how long a node may take to send its hello, and the application to identify the node.
const helloTimeout = 10 * time.Second

// Handler turns HTTP requests into sessions.
type Handler struct {
	name      string // the Silo method that created the handler
	config    Config
	loginFunc func(*http.Request) (string, error)
	host      func() *Host
	logger    *slog.Logger
	configErr error // what is wrong with the arguments of NewHandler

	errors atomic.Pointer[conceal.Filter] // the last host's filter; kept, because requests may end while the silo shuts down

	pendingConns   pendingConns
	sessionLimiter sessionLimiter
}

// NewHandler returns a handler. The parameter authenticate is the login function, as for Silo.Edges. The parameter host returns
// the host of the silo's incarnation, or nil while the silo is not serving. If an argument is invalid, the handler logs the
// error and refuses every session.
func NewHandler(authenticate func(*http.Request) (string, error), host func() *Host, logger *slog.Logger, configs ...Config) *Handler {
	return newHandler("Silo.Edges", authenticate, host, logger, configs...)
}

func newHandler(name string, loginFunc func(*http.Request) (string, error), host func() *Host, logger *slog.Logger, configs ...Config) *Handler {
	h := &Handler{name: name, loginFunc: loginFunc, logger: logger}
	h.errors.Store(conceal.New(new(view.Holder), logger))

	h.host = func() *Host {
		current := host()
		if current != nil && current.Errors != h.errors.Load() {
			h.errors.Store(current.Errors)
		}
		return current
	}

	if len(configs) > 0 {
		h.config = configs[0]
	}
	if h.config.MaxSessions <= 0 {
		h.config.MaxSessions = 10_000
	}

	h.sessionLimiter.limit = h.config.MaxSessions
	h.pendingConns.capacity = max(h.config.MaxSessions, 256)
	h.configErr = h.check(len(configs))
	if h.configErr != nil {
		logger.Error("all sessions will be refused", "error", h.configErr)
	}

	return h
}

func (h *Handler) check(configCount int) error {
	if h.loginFunc == nil {
		return fmt.Errorf("the authentication function of %s is nil. Pass one that returns the principal of a request", h.name)
	}
	if configCount > 1 {
		return fmt.Errorf("%d configurations were passed to Silo.Edges. Pass one", configCount)
	}
	if h.config.BlockTime < 0 {
		return errors.New("the BlockTime of Silo.Edges is negative. Leave it zero for the default, or set NoBlocks")
	}

	for _, origin := range h.config.Origins {
		_, host, ok := strings.Cut(origin, "://")
		if _, err := path.Match(origin, ""); err != nil || !ok || strings.Contains(host, "/") {
			return fmt.Errorf("%q among the Origins of %s is not an origin. Write it like https://shop.example", origin, h.name)
		}
	}

	return nil
}

// ServeHTTP returns as soon as the session has started, so that the HTTP server keeps nothing for it.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c, err := session.Accept(w, r)
	if err != nil {
		return // Accept has already sent the HTTP response.
	}

	ctx, cancel := context.WithTimeout(context.Background(), helloTimeout)
	defer cancel()

	pending := h.pendingConns.enter(r.RemoteAddr, cancel)
	defer h.pendingConns.leave(pending)

	if _, err := h.admit(ctx, c, r, pending); err != nil {
		h.logger.Debug("a session was not admitted", "from", r.RemoteAddr, "error", err)
	}
}

// Pipe returns an in-memory connection, which the handler serves as if an empty request had opened it. It does not count towards
// Config.MaxSessions.
func (h *Handler) Pipe() session.Conn {
	clientEnd, siloEnd := session.Pipe()
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), helloTimeout)
		defer cancel()
		_, _ = h.admit(ctx, siloEnd, &http.Request{Header: http.Header{}}, nil) // The client learns of an error.
	}()

	return clientEnd
}

// admit starts a session on c, or closes c. If pending is nil, the session does not count towards MaxSessions.
func (h *Handler) admit(ctx context.Context, c session.Conn, r *http.Request, pending *pendingConn) (*Guest, error) {
	refuse := func(refused *session.Refused) (*Guest, error) {
		session.Refuse(ctx, c, refused)
		return nil, refused
	}

	hello, err := session.AwaitHello(ctx, c)
	if refused, ok := errors.AsType[*session.Refused](err); ok {
		return refuse(refused)
	}

	switch {
	case err != nil:
		return nil, errors.Join(err, c.Close())
	case h.configErr != nil:
		return refuse(&session.Refused{Reason: session.Misconfigured, Detail: h.configErr.Error()})
	case !h.allowsOrigin(r):
		return refuse(&session.Refused{Reason: session.WrongOrigin, Detail: "the page is from " + r.Header.Get("Origin")})
	}

	h.pendingConns.markHelloReceived(pending)
	l := &login{handler: h, request: r.Clone(context.Background()), byToken: hello.Token != ""}
	l.request.Body = http.NoBody
	l.request.GetBody = nil
	host := h.host()

	// Read before the login is checked, so that the host notices a Revoke that happens during the check.
	revocations := host.revocationCount()
	principal, claims, refused := l.identify(ctx, hello.Token)
	if errors.Is(ctx.Err(), context.Canceled) { // The connection was evicted, which is not a reason to log in again.
		return nil, errors.Join(ctx.Err(), c.Close())
	}
	if refused != nil {
		return refuse(refused)
	}
	if host == nil {
		return refuse(errUnavailable)
	}

	checked := checkedLogin{principal: principal, claims: claims, config: h.config, seen: hello.Seen, revocations: revocations}
	if pending != nil {
		checked.sessionLimiter = &h.sessionLimiter
	}

	g, err := host.serve(ctx, c, checked)
	if err == nil {
		l.reconfirmPeriodically(g)
	}

	return g, err
}

// allowsOrigin reports whether the request's origin may connect. Programs other than browsers send no origin, and pass.
func (h *Handler) allowsOrigin(r *http.Request) bool {
	origin := strings.ToLower(r.Header.Get("Origin"))
	if origin == "" {
		return true
	}

	// Behind a proxy that terminates TLS, the scheme of the request is not known.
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

// login keeps the request with which a node has connected, so that the login function can be called again.
type login struct {
	handler *Handler
	request *http.Request
	byToken bool // the hello had a token
	shared  bool // the API session serves other requests too, each with a login of its own
}

// identify calls the login function with the stored request. A token, if there is one, becomes the request's bearer token.
func (l *login) identify(ctx context.Context, token string) (principal string, claims *wire.Claims, refused *session.Refused) {
	r := l.request.Clone(ctx)
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	return l.handler.identify(r)
}

// identify asks the application who makes a request.
func (h *Handler) identify(r *http.Request) (principal string, claims *wire.Claims, refused *session.Refused) {
	defer func() {
		if v := recover(); v != nil {
			h.logger.Error("the authentication function of "+h.name+" panicked", "panic", v, "stack", string(debug.Stack()))
			refused = &session.Refused{Reason: session.Misconfigured, Detail: "the authentication function of " + h.name + " panicked"}
		}
	}()

	principal, claims, err := h.callLoginFunc(r)
	switch config := &h.config; {
	case err == errPrefix:
		return "", nil, &session.Refused{Reason: session.Misconfigured, Detail: err.Error()}
	case err != nil && (r.Context().Err() != nil || isInconclusive(err)):
		return "", nil, &session.Refused{Reason: session.Unavailable, Detail: "the login could not be checked: " + h.redactText(wire.WithoutFate(err.Error()))}
	case err != nil:
	case principal == "" && (config.RefuseAnonymous || config.Prefix != ""):
		err = errors.New("the login names nobody")
	case slices.Contains(config.Reserved, config.Prefix+principal):
		err = errors.New("the name of the login is reserved")
	default:
		return config.Prefix + principal, claims, nil
	}

	return "", nil, &session.Refused{Reason: session.Denied, Detail: h.redactText(err.Error())}
}

// redactText returns the part of an error text that a caller may see.
func (h *Handler) redactText(text string) string {
	return h.errors.Load().Text(text)
}

// isInconclusive reports whether an error of the login function leaves it open whether the login is valid. Such an error revokes
// no peer ticket, the secret by which a principal's devices trust each other.
func isInconclusive(err error) bool {
	return !errors.Is(err, wire.ErrDenied) &&
		(errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, wire.ErrUnknown) || errors.Is(err, context.DeadlineExceeded))
}

// reconfirmPeriodically checks the login at intervals of Guest.Every, and closes the session if the check fails.
func (l *login) reconfirmPeriodically(g *Guest) {
	sessionCtx := g.Session.Context()

	// Each check registers a callback with the session's context that stops the timer of that check. Calling stop unregisters the
	// callback, so that a long session does not accumulate callbacks.
	var stop atomic.Pointer[func() bool]
	timer := time.AfterFunc(g.Every, func() {
		if stop := stop.Load(); stop != nil {
			(*stop)()
		}

		if err := l.confirm(g); err != nil {
			refused, _ := err.(*session.Refused)
			// The part Peers reads this flag. It revokes the principal's tickets if a login that has a ticket was refused.
			g.loginRefused.Store(refused != nil && refused.Reason == session.Denied)
			g.Session.Close(err)
		} else if sessionCtx.Err() == nil {
			l.reconfirmPeriodically(g)
		}
	})

	stop.Store(new(context.AfterFunc(sessionCtx, func() { timer.Stop() })))
}

// confirm returns an error if the node's login is no longer valid. A node with a token is asked for its current token, so a
// login that was renewed keeps its session.
func (l *login) confirm(g *Guest) error {
	ctx, cancel := context.WithTimeout(g.Session.Context(), helloTimeout)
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

// reconfirm calls the login function again, and updates the node's claims. It returns an error unless the principal is still the
// same.
func (l *login) reconfirm(ctx context.Context, g *Guest, token string) error {
	principal, claims, refused := l.identify(ctx, token)
	switch {
	case refused != nil:
		return refused
	case principal != g.Principal:
		return &session.Refused{Reason: session.Denied, Detail: "the login is now that of another principal"}
	}

	return g.renewClaims(claims, l.shared)
}
