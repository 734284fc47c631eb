package login

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/login/internal/accounts"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config names a provider. Issuer and Audience are required.
type Config struct {
	// Issuer is the provider's address, exactly as its tokens spell it: "https://login.shop.example". It begins with https://,
	// unless it is on this machine.
	Issuer string
	// Audience is the id of your client at the provider. Pages sign in as that client, and send its ID tokens. A token that
	// another client has got for this audience is refused.
	Audience string
	// RolesClaim names the claim that has the roles, as a list of texts or as one. Dots lead into objects, as in
	// "realm_access.roles". Users must not be able to set that claim. Default "roles".
	RolesClaim string
	// Scope is what pages ask the provider for. Default "openid profile email offline_access".
	Scope string
	// Client makes the requests to the provider. Default http.DefaultClient.
	Client *http.Client
}

func (c Config) withDefaults() Config {
	c.RolesClaim = cmp.Or(c.RolesClaim, "roles")
	c.Scope = cmp.Or(c.Scope, "openid profile email offline_access")
	c.Client = cmp.Or(c.Client, http.DefaultClient)
	return c
}

func (c Config) check() error {
	if !isProtected(c.Issuer) {
		return fmt.Errorf("login: the issuer %q is no address with https. Copy it from your provider, as in https://login.shop.example", c.Issuer)
	}
	if c.Audience == "" {
		return errors.New("login: the audience is empty. Set it to the id of your client at the provider")
	}
	return nil
}

// isProtected says whether nobody on the network can answer in place of an address.
func isProtected(address string) bool {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return false
	}
	local := u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
	return u.Scheme == "https" || u.Scheme == "http" && local
}

// Grains returns the kinds that keep principals and claims. Add them to Config.Grains of each silo. No client can call them.
func Grains() []grains.Kind {
	kinds := accounts.Grains()
	for i, k := range kinds {
		if k.Name() == accounts.UserKind {
			kinds[i] = k.WithLookup(wire.Lookup{Kind: accounts.SubjectKind, Unlink: accounts.Unlink})
		}
	}
	return kinds
}

// Login checks the tokens of one provider at one silo. It is also the handler that pages ask: see [Login.ServeHTTP]. Its methods
// may be called from any goroutine.
type Login struct {
	config     Config
	provider   *provider
	principals *principals
}

// New returns the Login of a silo that hosts [Grains]. It lasts as long as the silo, so call New once for each provider. The
// provider need not be up. The error says what is wrong with the arguments.
func New(s *silo.Silo, c Config) (*Login, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	siloEngine, ok := wire.Of(s).(*engine.Door)
	if ok {
		_, ok = siloEngine.Hosted(accounts.UserKind)
	}
	if !ok {
		return nil, errors.New("login: the silo does not host the grains of logins. Add login.Grains() to its Config.Grains")
	}
	c = c.withDefaults()
	l := &Login{config: c, provider: newProvider(c), principals: newPrincipals(s)}
	siloEngine.Logins.Add(source{l})
	return l, nil
}

// Who returns the principal of the bearer token of a request. Give it to Silo.API and Silo.Edges, which also get the claims from
// it. Their Prefix must be empty or "user:".
//
// If the error wraps grains.ErrNotExecuted, the token may be good: the provider or the cluster has not answered. Any other error
// refuses the token.
func (l *Login) Who(r *http.Request) (principal string, err error) {
	principal, claims, err := l.identify(r)
	if err != nil {
		return "", err
	}
	logins.Tell(r.Context(), logins.Note{Principal: principal, Claims: claims, Whole: true})
	return principal, nil
}

// maxToken bounds a token, in bytes.
const maxToken = 16 << 10

func (l *Login) identify(r *http.Request) (principal string, _ *grains.Claims, _ error) {
	scheme, text, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	switch {
	case !strings.EqualFold(scheme, "Bearer") || text == "":
		return "", nil, errors.New("the request has no token. Sign in")
	case len(text) > maxToken:
		return "", nil, fmt.Errorf("the token has %d bytes, of %d at most. Have the provider put fewer claims into it", len(text), maxToken)
	}
	token, err := l.provider.verify(r.Context(), text)
	if err != nil {
		return "", nil, err
	}
	if token.Subject == "" {
		return "", nil, errors.New("the token has no subject. Send the ID token of a user")
	}
	var all object
	if err := token.Claims(&all); err != nil {
		return "", nil, fmt.Errorf("the claims of the token cannot be read: %w", err)
	}
	if party := all.text("azp"); all["azp"] != nil && party != l.config.Audience {
		return "", nil, fmt.Errorf("the provider has given the token to the client %.100q. Sign in as the client %q", party, l.config.Audience)
	}
	claims, err := claimsOf(all, l.config.RolesClaim)
	if err != nil {
		return "", nil, err
	}
	verified := accounts.Token{Name: claims.Name, Email: claims.Email, Roles: claims.Roles, Issued: max(token.IssuedAt.Unix(), 0)}
	verified.SignedIn = cmp.Or(all.seconds("auth_time"), verified.Issued)
	principal, err = l.principals.of(r.Context(), keyOf(l.config.Issuer, token.Subject), verified)
	return principal, claims, err
}

// source is the logins.Source of a Login. Applications do not see its methods.
type source struct{ *Login }

// claimsTime is for how long the last verified claims count for a change that a friend hands in.
const claimsTime = 7 * 24 * time.Hour

func (s source) LastClaims(ctx context.Context, principal string) (*grains.Claims, error) {
	if !accounts.IsPrincipal(principal) {
		return nil, nil
	}
	r, err := accounts.GetUser(s.principals.silo, principal).Record(ctx)
	if err != nil {
		return nil, err
	}
	if time.Since(r.Verified) > claimsTime {
		return nil, errors.New("the principal has not logged in for seven days")
	}
	return &grains.Claims{Name: r.Last.Name, Email: r.Last.Email, Roles: r.Last.Roles}, nil
}

func (s source) Forget(principal string) { s.principals.forget(principal) }

// Examine also does the periodic work, so that no goroutine outlives the silo.
func (s source) Examine(f *wire.Findings) {
	s.provider.refreshIfDue()
	s.principals.sweepIfDue()
	s.provider.failing.Report(f, wire.Trouble{
		Area: wire.AreaSilo, Name: "login", What: "the keys of the provider cannot be fetched",
		Next: "Check the issuer, and that this silo reaches it. Tokens with known keys still work",
	})
	s.principals.failing.Report(f, wire.Trouble{
		Area: wire.AreaSilo, Name: "login", What: "principals cannot be looked up",
		Next: "See that a majority of the silos is up. Recent users can still log in",
	})
}
