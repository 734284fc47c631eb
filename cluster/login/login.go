package login

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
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
	// Audience is your client id at the provider. Pages (the application in a browser) sign in as that client, and send its ID
	// tokens. To accept the tokens of further clients, such as a mobile app, append their ids with commas: "web,android". Tokens of
	// other clients are refused.
	Audience string
	// ClientSecret is the secret of the pages' client, if the provider requires one. It never reaches a browser: pages then send
	// their token requests through the [Login]. Share that client with no other application. Default: the client is public.
	ClientSecret string
	// RolesClaim names the claim that has the roles: a list of strings, one string, or an object in Zitadel's format. Dots select
	// nested fields, as in "realm_access.roles". Users must not be able to set that claim.
	//
	// The default is "roles". No other claim counts unless you name it, because others may control it: in Zitadel, each
	// organization to which you grant your project assigns the granted roles itself.
	RolesClaim string
	// Scope is what pages ask the provider for. Default "openid profile email offline_access", without offline_access if the
	// provider's scopes_supported shows that it does not know that scope.
	//
	// At Keycloak, set "openid profile email". With offline_access it issues offline tokens, which still work after an administrator
	// has signed the user out. Without it, a login lasts as long as the realm's SSO session: by default 30 idle minutes.
	Scope string
	// AuthParams is a query string that pages add to the authorization request, such as "prompt=consent". Users can read
	// and change it, so it restricts nobody. The default is empty. For Google it is
	// "access_type=offline&prompt=consent+select_account", which yields refresh tokens: keep those if you add others.
	AuthParams string
	// Client makes the requests to the provider. Default http.DefaultClient.
	Client *http.Client
}

const (
	defaultScope = "openid profile email offline_access"
	// Google returns a refresh token only after its consent screen. Other providers must not get prompt=consent by default: in
	// an Entra tenant where only administrators may consent, it locks users out.
	googleIssuer, googleParams = "https://accounts.google.com", "access_type=offline&prompt=consent+select_account"
)

// reservedParams are set by the page, or would publish the secret.
var reservedParams = []string{
	"client_id", "client_secret", "code_challenge", "code_challenge_method", "nonce", "redirect_uri", "response_mode", "response_type", "scope", "state",
}

func (c Config) withDefaults() Config {
	c.RolesClaim = cmp.Or(c.RolesClaim, "roles")
	if c.Issuer == googleIssuer {
		c.AuthParams = cmp.Or(c.AuthParams, googleParams)
	}

	c.Client = cmp.Or(c.Client, http.DefaultClient)
	return c
}

// clients returns the ids in Audience. The first is the client id of pages.
func (c Config) clients() (ids []string) {
	for id := range strings.SplitSeq(c.Audience, ",") {
		ids = append(ids, strings.TrimSpace(id))
	}
	return ids
}

func (c Config) check() error {
	if !isSecureURL(c.Issuer) {
		return fmt.Errorf("login: the issuer %q is not an https address. Copy it from your provider, as in https://login.shop.example", c.Issuer)
	}
	if slices.Contains(c.clients(), "") {
		return errors.New("login: the audience is empty, or has an empty entry. Set it to your client id at the provider, or to several with commas")
	}

	params, err := url.ParseQuery(c.AuthParams)
	if err != nil || params.Has("") || c.AuthParams != "" && !strings.Contains(c.AuthParams, "=") {
		return errors.New("login: the authorization parameters are not a query string. Write them like prompt=consent&ui_locales=de")
	}
	if i := slices.IndexFunc(reservedParams, params.Has); i >= 0 {
		return fmt.Errorf("login: the authorization parameters must not set %s. Remove it from them", reservedParams[i])
	}

	return nil
}

// isSecureURL reports whether an address is safe from impersonation on the network: it uses HTTPS, or is on this machine.
func isSecureURL(address string) bool {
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
			kinds[i] = k.WithLookup(wire.Lookup{Kind: accounts.SubjectKind, Unlink: accounts.Unlink, Drop: accounts.Drop, Find: accounts.SubjectOf})
		}
	}

	return kinds
}

// Login checks the tokens of one provider at one silo. It is also the handler that pages ask: see [Login.ServeHTTP]. Its methods
// may be called from any goroutine.
type Login struct {
	config     Config
	provider   *provider
	relay      *relay
	principals *principals
	// revokesAll reports whether the revocation of one refresh token ends the user's logins on all devices, as it does at Google.
	revokesAll bool
}

// New returns the Login of a silo that hosts [Grains]. It lasts as long as the silo, so call New once for each provider. The
// provider need not be up. The error describes what is wrong with the arguments.
func New(s *silo.Silo, c Config) (*Login, error) {
	if err := c.check(); err != nil {
		return nil, err
	}

	// engine.Door is the entry point to the silo's internals.
	siloEngine, ok := wire.Of(s).(*engine.Door)
	if ok {
		_, ok = siloEngine.Hosted(accounts.UserKind)
	}

	if !ok {
		return nil, errors.New("login: the silo does not host the grains of logins. Add login.Grains() to its Config.Grains")
	}

	c = c.withDefaults()
	l := &Login{config: c, provider: newProvider(c), principals: newPrincipals(s), revokesAll: c.Issuer == googleIssuer}
	l.principals.directory = siloEngine.Logins.Directory.Load
	l.relay = newRelay(l.provider)
	siloEngine.Logins.Add(source{l})

	return l, nil
}

// Who returns the principal of the bearer token of a request. Give it to Silo.API and Silo.Edges, which also get the claims from
// it. Their Prefix must be empty or "user:".
//
// If the error wraps grains.ErrNotExecuted, the token may be valid: the provider or the cluster has not answered. Any other error
// refuses the token.
func (l *Login) Who(r *http.Request) (principal string, err error) {
	identity, err := l.Identify(r)
	if err != nil {
		return "", err
	}

	// Pass the claims to the silo through the context. Whole means that the silo must not add a prefix to the principal.
	logins.Tell(r.Context(), logins.Note{Principal: identity.Principal, Claims: &identity.Claims, Whole: true})
	return identity.Principal, nil
}

// maxToken bounds a token, in bytes. The first message of a session (a connection through Silo.Edges or Silo.API) cannot carry a
// larger one.
const maxToken = 16 << 10

// logoutEvent marks a logout token, which has the signature, issuer, audience and subject of an ID token. See OpenID Connect
// Back-Channel Logout 1.0, section 2.4.
const logoutEvent = "http://schemas.openid.net/event/backchannel-logout"

var errLogoutToken = errors.New("the token is a logout token. Send the ID token of a user")

// Identify checks the bearer token of a request as [Login.Who] does, and has the same errors. It also returns the claims, and when
// the person has signed in: the token's auth_time, or else its iat. If the token has no name, the claims have the last known name.
// This method makes a Login the argument of silo.Silo.StaffHandler.
func (l *Login) Identify(r *http.Request) (silo.Identity, error) {
	key, token, err := l.verify(r)
	if err != nil {
		return silo.Identity{}, err
	}

	found, err := l.principals.lookup(r.Context(), key, token)
	if err != nil {
		return silo.Identity{}, err
	}

	claims := &grains.Claims{Name: token.Name, Email: token.Email, Roles: token.Roles}
	if token.Name == "" && found.name != "" {
		// If the name would exceed the limit of claims, the user is admitted without it.
		named, _ := logins.Checked(grains.Claims{Name: found.name, Email: token.Email, Roles: token.Roles})
		claims = cmp.Or(named, claims)
	}
	return silo.Identity{Principal: found.principal, Claims: *claims, SignedIn: time.Unix(token.SignedIn, 0)}, nil
}

// verify checks the bearer token of a request. It returns the key of the person's accounts.Subject, and the token's contents.
func (l *Login) verify(r *http.Request) (key string, verified accounts.Token, _ error) {
	scheme, text, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	switch {
	case !strings.EqualFold(scheme, "Bearer") || text == "":
		return "", verified, errors.New("the request has no token. Sign in")
	case len(text) > maxToken:
		return "", verified, fmt.Errorf("the token has %d bytes, of %d at most. Have the provider put fewer claims into it", len(text), maxToken)
	}

	token, err := l.provider.verify(r.Context(), text)
	if err != nil {
		return "", verified, err
	}
	if token.Subject == "" {
		return "", verified, errors.New("the token has no subject. Send the ID token of a user")
	}

	var tokenClaims object
	if err := token.Claims(&tokenClaims); err != nil {
		return "", verified, fmt.Errorf("the claims of the token cannot be read: %w", err)
	}
	if party := tokenClaims.text("azp"); tokenClaims["azp"] != nil && !slices.Contains(l.provider.clients, party) {
		return "", verified, fmt.Errorf("the provider has given the token to the client %.100q. Sign in as the client %q, or add that client to the audience",
			party, l.provider.clients[0])
	}
	if tokenClaims.object("events")[logoutEvent] != nil {
		return "", verified, errLogoutToken
	}

	claims, err := claimsOf(tokenClaims, l.config.RolesClaim)
	if err != nil {
		return "", verified, err
	}

	verified = accounts.Token{Name: claims.Name, Email: claims.Email, Roles: claims.Roles, Issued: max(token.IssuedAt.Unix(), 0)}
	verified.SignedIn = cmp.Or(tokenClaims.seconds("auth_time"), verified.Issued)
	return keyOf(l.config.Issuer, token.Subject), verified, nil
}

// source is the logins.Source of a Login. Applications do not see its methods.
type source struct{ *Login }

// maxClaimsAge is how long a principal's last verified claims stay valid for a change that a device of another principal pushes
// on its behalf.
const maxClaimsAge = 7 * 24 * time.Hour

func (s source) LastClaims(ctx context.Context, principal string) (*grains.Claims, error) {
	if !accounts.IsPrincipal(principal) {
		return nil, nil
	}

	r, err := accounts.GetUser(s.principals.silo, principal).Record(ctx)
	if err != nil {
		return nil, err
	}
	if time.Since(r.Verified) > maxClaimsAge {
		return nil, errors.New("the principal has not logged in for seven days")
	}

	return &grains.Claims{Name: r.Last.Name, Email: r.Last.Email, Roles: r.Last.Roles}, nil
}

func (s source) Forget(principal string) {
	s.ForgetWhere(func(cached string) bool { return cached == principal })
}

func (s source) ForgetWhere(match func(principal string) bool) { s.principals.forget(match) }

func (s source) Expire() { s.principals.expire() }

// Examine reports the health warnings. The silo calls it periodically, so it also does the periodic work, and no goroutine
// outlives the silo.
func (s source) Examine(f *wire.Findings) {
	s.provider.refreshIfDue()
	s.principals.sweepIfDue()
	s.provider.failing.Report(f, wire.Trouble{
		Area: wire.AreaSilo, Name: "login", What: "the keys of the provider cannot be fetched",
		Next: "Check the issuer, and that this silo reaches it. Tokens with known keys still work",
	})

	s.relay.failing.Report(f, wire.Trouble{
		Area: wire.AreaSilo, Name: "login", What: "token requests with the client secret keep failing",
		Next: "Check that the client secret is correct and has not expired, and that this silo reaches the provider",
	})

	s.principals.failing.Report(f, wire.Trouble{
		Area: wire.AreaSilo, Name: "login", What: "principals cannot be looked up",
		Next: "See that a majority of the silos is up. Recent users can still log in",
	})
}
