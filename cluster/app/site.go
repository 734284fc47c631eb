package app

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/app/internal/page"
	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

// This file builds the handlers that the server serves at the address in the setting HTTP: the front end, the API, the login, and
// the endpoints for devices and regions. settings.serve calls newSite before the silo starts, so unsafe settings fail early. It
// calls mount once the silo serves.

const (
	// tokenPrincipal is the principal of all callers that present API_TOKEN.
	tokenPrincipal = "token:api"
	minTokenLength = 16
	// reservedPathPrefix is the prefix of the server's own paths. No application or front end is likely to use it.
	reservedPathPrefix = "/.martinelli"
	// regionPath is where linked regions fetch the writes to global variables.
	regionPath = reservedPathPrefix + "/region"
)

// authFunc authenticates a request, and returns its principal.
type authFunc = func(*http.Request) (string, error)

// site is everything that a server serves at the address in the setting HTTP.
type site struct {
	*settings
	frontEnd http.Handler // nil if there is none
}

// newSite returns the site, or an error if the settings would leave its callers without a login or without rules.
func (s *settings) newSite() (*site, error) {
	hasFrontEnd := s.Page != nil
	hasAPI := len(s.Serve) > 0
	hasLogin := s.login.Issuer != ""
	switch {
	case (hasFrontEnd || hasAPI || hasLogin) && len(s.Silo.Rules) == 0:
		return nil, errors.New("app: Config.Silo.Rules is empty, so each caller of the page or the API could do everything. Add rules, " +
			"such as rules.CallAll(GetAccount, rules.Owner)")
	case len(s.Public) > 0 && !hasAPI:
		return nil, errors.New("app: Config.Public names a store of files, but the API serves nothing. Add the store to Config.Packages or Config.Serve")
	case hasFrontEnd && !hasLogin:
		return nil, settingError("OIDC_ISSUER", "it is not set, and the users of the page must sign in. "+
			"Register the page at an OpenID provider, and set this to the provider's address and OIDC_AUDIENCE to the client id")
	case hasLogin && s.login.Audience == "":
		return nil, settingError("OIDC_AUDIENCE", "it is not set, and OIDC_ISSUER requires it. Set it to the application's client id at that provider")
	case hasLogin && s.token != "":
		return nil, settingError("API_TOKEN", "it would do nothing, because callers sign in at OIDC_ISSUER. Unset one of the two")
	case hasAPI && !hasLogin && s.token == "":
		return nil, settingError("API_TOKEN", "it is not set, and the callers of the API must show who they are. Set it, or OIDC_ISSUER and OIDC_AUDIENCE")
	case s.token != "" && len(s.token) < minTokenLength:
		return nil, settingError("API_TOKEN", "it could be guessed. Use %d characters or more", minTokenLength)
	case !hasFrontEnd:
		return &site{settings: s}, nil
	case s.frontEndServedElsewhere:
		return &site{s, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "this server has PAGE_ELSEWHERE, so it does not serve the page", http.StatusMisdirectedRequest)
		})}, nil
	}

	files, err := page.New(s.Page)
	if err != nil {
		return nil, fmt.Errorf("app: Config.Page: %w", err)
	}

	return &site{s, files}, nil
}

// grains returns the kinds that the silo must host for the login, besides the application's kinds.
func (s *site) grains() []grains.Kind {
	if s.login.Issuer == "" {
		return nil
	}
	return login.Grains()
}

// mount adds all handlers.
func (s *site) mount(running *silo.Silo, mux *http.ServeMux) error {
	mux.Handle("GET "+reservedPathPrefix+"/readyz", http.StripPrefix(reservedPathPrefix, statusOnly(running.Handler())))
	if s.Silo.Region != nil {
		mux.Handle("POST "+regionPath, running.RegionHandler())
	}

	authenticate := bearerAuth(s.token)
	prefix := ""
	if s.login.Issuer != "" {
		l, err := login.New(running, s.login)
		if err != nil {
			return loginSettingError(err)
		}

		authenticate = l.Who // returns the principal of a request's bearer token
		prefix = "user:"
		mux.Handle("/login/", l)

		// Edges serves devices and WebSocket clients. NoBlocks refuses the transactions that they would begin.
		mux.Handle("/edge", running.Edges(authenticate, silo.EdgeConfig{Prefix: prefix, NoBlocks: true}))

		if err := s.mountStaff(running, mux, l); err != nil {
			return err
		}
	}

	if len(s.Serve) > 0 {
		api := running.API(authenticate, silo.APIConfig{Prefix: prefix, Serve: s.Serve, Public: s.Public, AddressTime: s.AddressTime})
		mux.Handle("/api/", http.StripPrefix("/api", api))
	}

	if s.frontEnd != nil {
		mux.Handle("/", s.frontEnd)
	}
	if s.Routes != nil {
		s.Routes(running, mux, authenticate)
	}

	return nil
}

// statusOnly drops the bodies of a handler's responses. The bodies of the silo's probes name silos, and are not for the internet.
func statusOnly(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(withoutBody{w}, r) })
}

type withoutBody struct{ http.ResponseWriter }

func (withoutBody) Write(b []byte) (int, error) { return len(b), nil }

// bearerAuth returns a function that admits the requests that present token. If token is empty, it admits none.
func bearerAuth(token string) authFunc {
	want := sha256.Sum256([]byte("Bearer " + token)) // Hashes have a fixed length, so timing does not reveal the token's length.
	return func(r *http.Request) (string, error) {
		got := sha256.Sum256([]byte(r.Header.Get("Authorization")))
		if token == "" || subtle.ConstantTimeCompare(got[:], want[:]) != 1 {
			return "", errors.New(`send the server's API_TOKEN, as "Authorization: Bearer …"`)
		}
		return tokenPrincipal, nil
	}
}
