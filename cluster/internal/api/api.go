package api

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// New checks the configuration once, and expands Config.Serve into the set of kinds and methods that are served. It returns no
// error: a handler with invalid arguments logs the error, reports a health warning, and refuses every request. http.go has
// ServeHTTP.

// Config determines what a handler serves, and to whom. Only Serve is required.
type Config struct {
	// Serve names the kinds that are served, such as "shop.User", "favorites", "saga:buy" or a store of files. A "*" stands for
	// any text. An entry can also name one method, in the same syntax as the patterns of hooks: "shop.User.Purchase",
	// "saga:buy.Start", "sales.Events". Everything else is answered with "not found".
	Serve []string
	// Origins are the origins whose pages may call, besides the handler's own: "https://shop.example" or
	// "https://*.example". Such a page acts with the user's cookies, so list only origins that you trust.
	Origins []string
	// Query names the query parameters that the login function or your middleware reads. Other unknown parameters are refused.
	Query []string

	// Prefix, RefuseAnonymous and Reserved define the set of principals, as in EdgeConfig. Use the same values in both
	// configurations.
	Prefix          string
	RefuseAnonymous bool
	Reserved        []string
	// Every is the interval at which the login of a socket or an event stream is checked again. Default 5 minutes.
	Every time.Duration
	// MaxSockets bounds the WebSockets, as EdgeConfig.MaxSessions does. Default 10,000.
	MaxSockets int

	// MaxBody bounds the JSON of a request, in bytes. Default: the silo's MaxMessage.
	MaxBody int
	// Timeout bounds a call. Default 30 seconds.
	Timeout time.Duration
	// KeepKeys is how long an Idempotency-Key is retained. Every silo has the keys and their answers in memory. Default 24 hours.
	KeepKeys time.Duration

	// AddressTime is how long the signed URL of a file is valid. Default 10 minutes.
	AddressTime time.Duration
	// Public names the stores of files that callers without a login may read, although the login function refuses them. Rules see
	// them as the empty principal, so allow that with rules.Anybody.
	Public []string
}

// Silo is what a handler requires of its silo.
type Silo struct {
	Kinds      []wire.Kind
	MaxMessage int
	Host       func() *gateway.Host // returns nil while the silo is not serving
	Engine     wire.Engine          // the silo's own, for files
	Region     func() Region        // is nil without global variables, and returns nil while the silo is not serving
	Secrets    func() Secrets       // returns nil while the silo is not serving
	Logger     *slog.Logger
	Metrics    *Metrics
	Activity   *activity.Log // may be nil
	// FilesOnDisk means that uploads are streamed to a directory, so that they take little memory.
	FilesOnDisk bool
}

type handler struct {
	Config
	Silo
	authenticator *gateway.Reception
	withoutLogin  *gateway.Reception // for requests with a signed URL, and for requests that read a public store
	table         *transcode.Table
	grpcTable     func() *transcode.Table // for the requests of package grpcapi
	jsonAdapters  front.Shapes
	served        map[servedName]bool
	public        map[string]bool // by the kind of a store
	iterators     sync.Map        // *resumableIterator by iteratorKey
	endedBytes    atomic.Int64    // the bytes of the iterators that have ended and can still resume
	shutdowns     sync.Map        // by *http.Server, a context that its Shutdown ends
	configErr     error           // what is wrong with the arguments of New
}

// servedName is a method of a kind. With the empty method it stands for the kind as a whole.
type servedName struct{ kind, method string }

// New returns the handler. The parameter authenticate is the login function, as for Silo.API.
func New(authenticate func(*http.Request) (string, error), c Config, s Silo) http.Handler {
	c.MaxBody, c.Timeout, c.KeepKeys = cmp.Or(c.MaxBody, s.MaxMessage), cmp.Or(c.Timeout, calling.DefaultTimeout), cmp.Or(c.KeepKeys, 24*time.Hour)
	c.AddressTime = cmp.Or(c.AddressTime, defaultURLLifetime)
	h := &handler{
		Config: c, Silo: s, table: transcode.Of(s.Kinds), jsonAdapters: front.AllShapes(), served: map[servedName]bool{}, public: map[string]bool{},
	}
	h.grpcTable = sync.OnceValue(func() *transcode.Table { return transcode.Base64Of(s.Kinds) })
	h.withoutLogin, _ = gateway.NewReception(knownLogin, s.Host, s.Logger, gateway.Config{}) // These arguments are always valid.
	h.authenticator, h.configErr = gateway.NewReception(authenticate, s.Host, s.Logger, gateway.Config{
		Origins: c.Origins, MaxSessions: c.MaxSockets, Every: c.Every, RefuseAnonymous: c.RefuseAnonymous, Prefix: c.Prefix, Reserved: c.Reserved,
	})
	if err := h.configure(); err != nil {
		s.Logger.Error("all requests will be refused", "error", err)
		h.configErr = err
	}

	if h.configErr != nil {
		s.Metrics.configFailure.Note(h.configErr)
	}

	s.Metrics.silo.Store(&s)
	s.sweepKeys()
	return h
}

// sweepKeys makes the silo's incarnation remove expired idempotency keys, even if no request ever arrives.
func (s *Silo) sweepKeys() {
	if host := s.Host(); host != nil {
		host.Keys.Start()
	}
}

func (h *handler) configure() error {
	if h.MaxBody < 0 || h.Timeout < 0 || h.KeepKeys < 0 || h.AddressTime < 0 {
		return errors.New("a limit of APIConfig is negative. Leave it zero for the default")
	}
	if len(h.Serve) == 0 {
		return errors.New("APIConfig.Serve is empty. List the kinds that the handler serves")
	}

	for _, pattern := range h.Serve {
		if stores := h.addServedStores(pattern); !h.addServed(pattern) && !stores {
			return fmt.Errorf("%q in APIConfig.Serve names nothing that can be served. %s", pattern, h.advice(pattern))
		}
	}

	return h.addPublicStores()
}

// advice suggests what to do about a pattern that names nothing. Often only its package is wrong: no kind begins with "main".
func (h *handler) advice(pattern string) string {
	_, bare, _ := strings.Cut(pattern, ".")
	for _, hosted := range h.Kinds {
		pkg, name, _ := strings.Cut(hosted.Name(), ".")
		if name == "" || h.table.Kind(hosted.Name()) == nil {
			continue
		}

		for _, rest := range []string{bare, pattern} {
			matches := rest == name || strings.HasPrefix(rest, name+".") || pattern == "main.*"
			if suggestion := pkg + "." + rest; matches && suggestion != pattern {
				return fmt.Sprintf("Did you mean %q? The lines \"kind\" in grain_gen.lock have the names", suggestion)
			}
		}
	}

	return "Check the name, add the Grains() of its package to Config.Grains, and run go generate"
}

// addServed adds the kinds and methods that a pattern names to the served set, and reports whether there are any.
func (h *handler) addServed(pattern string) (found bool) {
	for _, hosted := range h.Kinds {
		k := h.table.Kind(hosted.Name())
		if k == nil {
			continue
		}

		matchesKind, _ := path.Match(pattern, k.Name) // A malformed pattern names nothing.
		matchesAny := matchesKind
		if g := hosted.Grain(); g != nil {
			for _, m := range g.Methods {
				if m != nil && !m.Info().Reminder && (matchesKind || pattern == k.Name+"."+m.Info().Name) {
					h.served[servedName{k.Name, m.Info().Name}] = true
					matchesAny = true
				}
			}
		}

		if matchesAny {
			h.served[servedName{kind: k.Name}] = true
			found = true
		}
	}

	return found
}

func (h *handler) serves(kind string) bool { return h.served[servedName{kind: kind}] }
