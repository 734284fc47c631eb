package login

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps the provider's public keys, and verifies tokens with them on the request's goroutine. One fetch at a time
// runs in the background: periodically, when the silo calls source.Examine, or because no known key has signed a token. An
// error that wraps grains.ErrNotExecuted leaves open whether the token is good.

const (
	// refreshEvery is how often the keys are fetched.
	refreshEvery = 5 * time.Minute
	// fetchPause is the least time between two fetches for unknown keys, and between two tries while the provider is down.
	fetchPause = 5 * time.Second
	// fetchTime bounds a fetch. A session has ten seconds for its whole login.
	fetchTime = 5 * time.Second
)

var (
	errProviderDown = fmt.Errorf("the silo does not reach the provider of logins: %w", grains.ErrNotExecuted)
	errKeyUnknown   = fmt.Errorf("the silo does not know the key of the token yet: %w", grains.ErrNotExecuted)
)

// provider verifies tokens with the keys that it has fetched last. It stands in for oidc.RemoteKeySet, which fetches for each bad
// token, keeps withdrawn keys, and fails alike for a bad token and for a provider that is down.
type provider struct {
	config  Config
	clients []string                  // Config.clients
	last    atomic.Pointer[published] // never nil
	failing wire.Failing

	mu       sync.Mutex
	fetching chan struct{} // closed when the fetch under way has ended; nil without one
	due      time.Time     // of the next periodic fetch
	demanded time.Time     // when a token has last begun a fetch
}

func newProvider(c Config) *provider {
	p := &provider{config: c, clients: c.clients()}
	p.last.Store(new(published))
	return p
}

// verify checks the signature, the issuer, the audience and the times of a token.
func (p *provider) verify(ctx context.Context, text string) (*oidc.IDToken, error) {
	signed, err := jose.ParseSignedCompact(text, algorithms)
	if err != nil {
		return nil, badToken(err)
	}

	header := signed.Signatures[0].Header
	if kind, _ := header.ExtraHeaders[jose.HeaderType].(string); strings.HasSuffix(strings.ToLower(kind), "logout+jwt") {
		return nil, errLogoutToken
	}

	id := header.KeyID
	if token, err := p.withKnownKeys(ctx, id, text); err == nil {
		return token, nil
	}

	// No key would make such a token good, so it causes no fetch, and is refused also while the provider is down.
	unsigned := &oidc.Config{SkipClientIDCheck: true, SupportedSigningAlgs: algorithmNames(), InsecureSkipSignatureCheck: true}
	if _, err := p.check(ctx, oidc.NewVerifier(p.config.Issuer, nil, unsigned), text); err != nil {
		return nil, badToken(err)
	}

	return p.withNewKeys(ctx, id, text)
}

func (p *provider) withKnownKeys(ctx context.Context, id, text string) (*oidc.IDToken, error) {
	verifier := p.last.Load().verifiers[id]
	if verifier == nil {
		return nil, fmt.Errorf("the provider has no key %.100q", id)
	}
	return p.check(ctx, verifier, text)
}

// check runs a verifier, and checks the audience. The library would accept only one client id.
func (p *provider) check(ctx context.Context, verifier *oidc.IDTokenVerifier, text string) (*oidc.IDToken, error) {
	token, err := verifier.Verify(ctx, text)
	if err == nil && !slices.ContainsFunc(token.Audience, func(id string) bool { return slices.Contains(p.clients, id) }) {
		return nil, fmt.Errorf("expected an audience of %q, got %q", p.clients, token.Audience)
	}
	return token, err
}

func badToken(why error) error {
	return fmt.Errorf("the token is not valid (%.300s). Sign in again", why.Error())
}

// withNewKeys verifies a token that no known key has signed. A new key may have the id of an old one, or none. Only a fetch that
// began after the token came can show that the provider lacks the key. Otherwise strangers could have good tokens refused, by
// using up the fetches just before a rotation.
func (p *provider) withNewKeys(ctx context.Context, id, text string) (*oidc.IDToken, error) {
	own, err := p.demand(ctx)
	if err != nil {
		return nil, err
	}

	token, err := p.withKnownKeys(ctx, id, text)
	switch {
	case err == nil:
		return token, nil
	case p.failing.Err() != nil:
		return nil, errProviderDown
	case !own:
		return nil, errKeyUnknown
	}

	return nil, badToken(err)
}

// demand begins a fetch, unless one is under way or was demanded within fetchPause, and waits for any fetch. It says whether it
// has begun one.
func (p *provider) demand(ctx context.Context) (own bool, _ error) {
	p.mu.Lock()
	own = p.fetching == nil && time.Since(p.demanded) >= fetchPause
	if own {
		p.demanded = time.Now()
		p.begin()
	}
	fetching := p.fetching
	p.mu.Unlock()

	if fetching != nil {
		select {
		case <-fetching:
		case <-ctx.Done():
			return own, errProviderDown
		}
	}

	return own, nil
}

// refreshIfDue begins the periodic fetch, and does not wait for it.
func (p *provider) refreshIfDue() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.fetching == nil && !time.Now().Before(p.due) {
		p.begin()
	}
}

// begin starts a fetch, which ends within fetchTime. The caller holds mu.
func (p *provider) begin() {
	p.fetching = make(chan struct{})
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), fetchTime)
		defer cancel()

		keys, err := fetchKeys(ctx, p.config)
		p.mu.Lock()
		defer p.mu.Unlock()

		p.due = time.Now().Add(fetchPause)
		p.failing.Note(err)
		if err == nil {
			p.last.Store(keys)
			p.due = time.Now().Add(refreshEvery)
		}

		close(p.fetching)
		p.fetching = nil
	}()
}
