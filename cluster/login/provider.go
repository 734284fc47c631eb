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

// This file keeps the provider's public keys, and verifies tokens with them on the request's goroutine. One fetch at a time runs
// in the background: periodically, when the silo calls source.Examine, or because no known key has signed a token. An error that
// wraps grains.ErrNotExecuted leaves open whether the token is valid.

const (
	// refreshInterval is how often the keys are fetched.
	refreshInterval = 5 * time.Minute
	// minFetchInterval is the minimum time between two fetches for unknown keys, and between two attempts while the provider is
	// down.
	minFetchInterval = 5 * time.Second
	// fetchTimeout bounds a fetch. A connection through Silo.Edges or Silo.API has ten seconds for its whole login.
	fetchTimeout = 5 * time.Second
)

var (
	errProviderDown = fmt.Errorf("the silo does not reach the provider of logins: %w", grains.ErrNotExecuted)
	errKeyUnknown   = fmt.Errorf("the silo does not know the key of the token yet: %w", grains.ErrNotExecuted)
)

// provider verifies tokens with the keys that it has fetched last. It replaces oidc.RemoteKeySet, which fetches for each bad
// token, keeps withdrawn keys, and fails in the same way for a bad token and for a provider that is down.
type provider struct {
	config   Config
	clients  []string                         // Config.clients
	metadata atomic.Pointer[providerMetadata] // never nil
	failing  wire.Failing

	mu         sync.Mutex
	fetching   chan struct{} // closed when the running fetch has ended; nil if none is running
	due        time.Time     // the time of the next periodic fetch
	demandedAt time.Time     // when a token last triggered a fetch
}

func newProvider(c Config) *provider {
	p := &provider{config: c, clients: c.clients()}
	p.metadata.Store(new(providerMetadata))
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
	if token, err := p.verifyWithKnownKeys(ctx, id, text); err == nil {
		return token, nil
	}

	// A token that fails any check besides that of its signature is invalid with any key. So it causes no fetch, and is refused
	// even while the provider is down.
	unsigned := &oidc.Config{SkipClientIDCheck: true, SupportedSigningAlgs: algorithmNames(), InsecureSkipSignatureCheck: true}
	if _, err := p.check(ctx, oidc.NewVerifier(p.config.Issuer, nil, unsigned), text); err != nil {
		return nil, badToken(err)
	}

	return p.verifyWithNewKeys(ctx, id, text)
}

func (p *provider) verifyWithKnownKeys(ctx context.Context, id, text string) (*oidc.IDToken, error) {
	verifier := p.metadata.Load().verifiers[id]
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

func badToken(cause error) error {
	return fmt.Errorf("the token is not valid (%.300s). Sign in again", cause.Error())
}

// verifyWithNewKeys verifies a token that no known key has signed. A new key may have the id of an old one, or none. Only a fetch
// that began after the token arrived can show that the provider lacks the key. Otherwise an attacker could have valid tokens
// refused, by using up the fetches just before a rotation.
func (p *provider) verifyWithNewKeys(ctx context.Context, id, text string) (*oidc.IDToken, error) {
	startedFetch, err := p.fetchOnDemand(ctx)
	if err != nil {
		return nil, err
	}

	token, err := p.verifyWithKnownKeys(ctx, id, text)
	switch {
	case err == nil:
		return token, nil
	case p.failing.Err() != nil:
		return nil, errProviderDown
	case !startedFetch:
		return nil, errKeyUnknown
	}

	return nil, badToken(err)
}

// fetchOnDemand starts a fetch, unless one is running or was demanded within minFetchInterval, and waits for any running fetch.
// It reports whether it has started the fetch itself.
func (p *provider) fetchOnDemand(ctx context.Context) (started bool, _ error) {
	p.mu.Lock()
	started = p.fetching == nil && time.Since(p.demandedAt) >= minFetchInterval
	if started {
		p.demandedAt = time.Now()
		p.startFetch()
	}
	fetching := p.fetching
	p.mu.Unlock()

	if fetching != nil {
		select {
		case <-fetching:
		case <-ctx.Done():
			return started, errProviderDown
		}
	}

	return started, nil
}

// refreshIfDue begins the periodic fetch, and does not wait for it.
func (p *provider) refreshIfDue() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.fetching == nil && !time.Now().Before(p.due) {
		p.startFetch()
	}
}

// startFetch starts a fetch, which ends within fetchTimeout. The caller holds mu.
func (p *provider) startFetch() {
	p.fetching = make(chan struct{})
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
		defer cancel()

		keys, err := fetchKeys(ctx, p.config)
		p.mu.Lock()
		defer p.mu.Unlock()

		p.due = time.Now().Add(minFetchInterval)
		p.failing.Note(err)
		if err == nil {
			p.metadata.Store(keys)
			p.due = time.Now().Add(refreshInterval)
		}

		close(p.fetching)
		p.fetching = nil
	}()
}
