package staff

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Identity is what a login has verified about the sender of a request.
type Identity struct {
	Principal string
	Claims    wire.Claims
	// SignedIn is when the person last authenticated at the provider.
	SignedIn time.Time
}

// Login is implemented by *login.Login, whose package a silo must not import.
type Login interface {
	http.Handler
	Identify(*http.Request) (Identity, error)
}

// Revocations tells the middleware about Silo.Revoke. A principal that was never revoked has the zero time.
type Revocations interface {
	// RevokedAt returns when the principal was last revoked. It requires a majority of the silos.
	RevokedAt(ctx context.Context, principal string) (time.Time, error)
	// LastKnownRevocation reads this silo's replica of the ledger, which may be behind.
	LastKnownRevocation(principal string) time.Time
	// OnRevoke calls end when the principal is revoked, until stop is called. isCertain is false if the silo cannot tell
	// whether it has missed a revocation.
	OnRevoke(principal string, end func(isCertain bool)) (stop func())
}

// Config holds the dependencies of the handler.
type Config struct {
	Roster Roster
	Login  Login
	Log    *slog.Logger
	// Revocations returns the Revocations of the silo's current incarnation, or an error if there is no incarnation.
	Revocations func() (Revocations, error)
	// ForReaders and ForEditors serve the dashboard at /live/, without and with changes.
	ForReaders, ForEditors http.Handler
}

// New returns the HTTP handler for the host name that the staff uses.
func New(c Config) http.Handler {
	paths := http.NewServeMux()
	for path, file := range live.StaffFiles() {
		paths.Handle("GET "+path, file)
	}

	paths.Handle("/login/", c.Login)
	paths.HandleFunc("/", authMiddleware{c}.serve)
	return paths
}

// ReadOnly is the answer to a reader (a person with read-only access) who makes a request that only editors may make.
const ReadOnly = "Your account may only read. Ask an administrator to add you to the dashboard's editors"

const (
	// sessionPath tells the dashboard who has signed in. The browser polls it, and removes all loaded data if access is refused.
	sessionPath = "/session"

	// These timeouts bound the wait for the ledger.
	ledgerTimeout, overviewTimeout = 10 * time.Second, time.Second
)

// overviewPaths show no stored values, and also answer without a majority, which is when administrators need them most.
var overviewPaths = []string{sessionPath, "/state.json", "/api/config", "/api/history", "/api/graph"}

// downloadPaths are the reads that are logged.
var downloadPaths = []string{"/api/csv", "/api/file"}

var (
	errRevoked      = errors.New("your sign-in has been revoked. Sign in again")
	errMayBeRevoked = errors.New("the silo may have missed a revocation, and must check your sign-in again")
)

type authMiddleware struct{ Config }

// serve is the only entry point from the staff's host to the dashboard.
func (m authMiddleware) serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")

	person, err := m.Login.Identify(r)
	if err != nil {
		refuse(w, err)
		return
	}

	granted := m.Roster.accessOf(person)
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	switch {
	case granted == noAccess:
		http.Error(w, notStaffMessage(person), http.StatusForbidden)
		return
	case granted == readAccess && !isRead:
		http.Error(w, ReadOnly, http.StatusForbidden)
		return
	}

	revocations, err := m.Revocations()
	if err != nil {
		refuse(w, unavailable(err))
		return
	}

	// Revoke stores its time first, and notifies the silos afterwards. Subscribing before the check therefore misses no
	// revocation.
	ctx, cancel := context.WithCancelCause(context.WithValue(r.Context(), identityKey{}, person))
	defer cancel(nil)
	stop := revocations.OnRevoke(person.Principal, func(isCertain bool) {
		if isCertain {
			cancel(errRevoked)
		} else {
			cancel(errMayBeRevoked)
		}
	})
	defer stop()

	r = r.WithContext(ctx)
	response := &revocableWriter{ResponseWriter: w, ctx: ctx}
	if err := checkRevocation(r, revocations, person); err != nil {
		refuse(response, err)
	} else {
		m.dispatch(response, r, person, granted)
	}
	response.finish()
}

func checkRevocation(r *http.Request, revocations Revocations, person Identity) error {
	isOverview := slices.Contains(overviewPaths, r.URL.Path)
	timeout := ledgerTimeout
	if isOverview {
		timeout = overviewTimeout
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()

	revoked, err := revocations.RevokedAt(ctx, person.Principal)
	if err != nil {
		if !isOverview {
			return unavailable(errors.New("it cannot reach a majority. The overview says why"))
		}
		revoked = revocations.LastKnownRevocation(person.Principal)
	}

	if !revoked.IsZero() && !person.SignedIn.After(revoked) {
		return errRevoked
	}
	return nil
}

// dispatch serves a request that has passed all checks.
func (m authMiddleware) dispatch(w http.ResponseWriter, r *http.Request, person Identity, granted access) {
	if r.URL.Path == sessionPath {
		w.Header().Set("Content-Type", "application/json")
		session := map[string]any{"name": nameOf(person), "mayChange": granted == changeAccess}
		_ = json.NewEncoder(w).Encode(session) // It fails only if the browser has gone.
		return
	}

	if slices.Contains(downloadPaths, r.URL.Path) {
		m.logDownload(r)
	}

	inner := r.Clone(r.Context())
	inner.URL.Path = "/live" + r.URL.Path
	inner.URL.RawPath = ""
	if granted == changeAccess {
		m.ForEditors.ServeHTTP(w, inner)
	} else {
		m.ForReaders.ServeHTTP(w, inner)
	}
}

// maxLoggedLength is the maximum length of each string in the log.
const maxLoggedLength = 1024

func (m authMiddleware) logDownload(r *http.Request) {
	principal, details := Author(r)
	query := r.URL.Query()

	var attrs []any
	for _, text := range append([]string{"kind", query.Get("kind"), "key", query.Get("key"), "principal", principal, "from", r.RemoteAddr}, details...) {
		attrs = append(attrs, wire.Cut(text, maxLoggedLength))
	}
	m.Log.InfoContext(sparse.Always(r.Context()), "a member of staff requests a download from the dashboard", attrs...)
}

type identityKey struct{}

// Author returns who has sent a request that has passed the middleware. The details are key-value pairs for the log.
func Author(r *http.Request) (principal string, details []string) {
	person, _ := r.Context().Value(identityKey{}).(Identity)
	return person.Principal, []string{"name", person.Claims.Name, "email", person.Claims.Email}
}

func nameOf(person Identity) string {
	return cmp.Or(person.Claims.Email, person.Claims.Name, person.Principal)
}

// notStaffMessage returns a message that repeats what the person's own token says, so that an administrator sees what is missing.
// It does not reveal the roster.
func notStaffMessage(person Identity) string {
	return fmt.Sprintf("Your account may not use the dashboard. Ask an administrator to add you to its readers or editors, and sign in again. "+
		"Your principal is %s, your verified e-mail address is %s, and your roles are: %s",
		person.Principal, cmp.Or(person.Claims.Email, "missing"), cmp.Or(strings.Join(person.Claims.Roles, ", "), "none"))
}

func unavailable(cause error) error {
	return fmt.Errorf("the silo cannot check your sign-in: %w. Try again: %w", cause, wire.ErrNotExecuted)
}

// refuse answers 503 if the sign-in may be valid, and otherwise 401.
func refuse(w http.ResponseWriter, err error) {
	if errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, errMayBeRevoked) {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}

	w.Header().Set("WWW-Authenticate", "Bearer")
	http.Error(w, err.Error(), http.StatusUnauthorized)
}
