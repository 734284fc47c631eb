package login

import (
	"context"
	"fmt"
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
	keys    atomic.Pointer[verifiers] // never nil
	failing wire.Failing

	mu       sync.Mutex
	fetching chan struct{} // closed when the fetch under way has ended; nil without one
	due      time.Time     // of the next periodic fetch
	demanded time.Time     // when a token has last begun a fetch
}

func newProvider(c Config) *provider {
	p := &provider{config: c}
	p.keys.Store(new(verifiers))
	return p
}

// verify checks the signature, the issuer, the audience and the times of a token.
func (p *provider) verify(ctx context.Context, text string) (*oidc.IDToken, error) {
	signed, err := jose.ParseSignedCompact(text, algorithms)
	if err != nil {
		return nil, badToken(err)
	}
	id := signed.Signatures[0].Header.KeyID
	if token, err := p.withKnownKeys(ctx, id, text); err == nil {
		return token, nil
	}
	// No key would make such a token good, so it causes no fetch, and is refused also while the provider is down.
	unsigned := &oidc.Config{ClientID: p.config.Audience, SupportedSigningAlgs: algorithmNames(), InsecureSkipSignatureCheck: true}
	if _, err := oidc.NewVerifier(p.config.Issuer, nil, unsigned).Verify(ctx, text); err != nil {
		return nil, badToken(err)
	}
	return p.withNewKeys(ctx, id, text)
}

func (p *provider) withKnownKeys(ctx context.Context, id, text string) (*oidc.IDToken, error) {
	verifier := (*p.keys.Load())[id]
	if verifier == nil {
		return nil, fmt.Errorf("the provider has no key %.100q", id)
	}
	return verifier.Verify(ctx, text)
}

func badToken(why error) error {
	return fmt.Errorf("the token is not valid (%.300s). Sign in again", why.Error())
}

// withNewKeys verifies a token that no known key has signed. A new key may have the id of an old one, or none. Only a fetch that
// began after the token came can show that the provider lacks the key. Otherwise strangers could have good tokens refused, by
// using up the fetches just before a rotation.
func (p *provider) withNewKeys(ctx context.Context, id, text string) (*oidc.IDToken, error) {
	p.mu.Lock()
	own := p.fetching == nil && time.Since(p.demanded) >= fetchPause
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
			return nil, errProviderDown
		}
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
		if p.failing.Note(err); err == nil {
			p.keys.Store(&keys)
			p.due = time.Now().Add(refreshEvery)
		}
		close(p.fetching)
		p.fetching = nil
	}()
}
