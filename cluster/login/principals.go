package login

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/login/internal/accounts"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Each request of Silo.API needs the principal of its token, and a grain call each time would be slow and need a majority. So the
// silo caches principals. It asks the grain (accounts.Principal) again for a newer token, and after cacheTTL. If the grain does
// not answer, the cached principal stays in use. An erasure reaches the cache through forget. A silo that
// was removed and joins again may have missed that call, so it asks the grain again for all principals: see expire.

const (
	// cacheTTL is how long a silo uses a cached principal without asking its grain.
	cacheTTL = time.Minute
	// lookupTimeout limits a lookup at the grain. refreshLookupTimeout applies if the silo has a cached principal to fall back
	// on.
	lookupTimeout, refreshLookupTimeout = 8 * time.Second, time.Second
	// maxStaleAge is how long a principal stays cached in case the grain does not answer.
	maxStaleAge = 24 * time.Hour
	// maxCached limits the number of cached principals. Each takes about 250 bytes plus its name.
	maxCached = 100_000
)

var errNoPrincipal = fmt.Errorf("the silo cannot look up the principal: %w", grains.ErrNotExecuted)

// keyOf returns the key of a person's accounts.Subject. It is a hash, because logs and errors name the keys of grains.
func keyOf(issuer, subject string) string {
	return fmt.Sprintf("%x", sha256.Sum256(wire.AppendText(wire.AppendText(nil, issuer), subject)))
}

// principals finds the principals of persons (subjects at an issuer), and caches them.
type principals struct {
	silo      grains.Caller
	directory func() *logins.Directory // returns the principals that linked regions share; nil without global variables
	failing   wire.Failing

	mu          sync.Mutex
	cache       map[string]cacheEntry // by keyOf
	forgetCount uint64                // counts the calls of forget and expire
	sweptAt     time.Time
}

// person is the user that a token identifies.
type person struct {
	principal string
	name      string // the last known name, for tokens that have none
}

type cacheEntry struct {
	person
	issued  int64     // of the newest token that the grain was asked about
	askedAt time.Time // when the grain was last asked, whether or not it answered
	expired bool      // the grain is asked at each lookup, until it has answered
}

func newPrincipals(silo grains.Caller) *principals {
	return &principals{silo: silo, cache: map[string]cacheEntry{}}
}

// lookup returns the principal of a person, and the last known name. Each newer token is passed to the grain, because the token may
// have other claims.
func (p *principals) lookup(ctx context.Context, key string, t accounts.Token) (person, error) {
	p.mu.Lock()
	cached, known := p.cache[key]
	forgetCount := p.forgetCount
	p.mu.Unlock()

	directory := p.directory()
	if known && directory.IsErased(cached.principal) { // The erasure has arrived before its call of forget.
		p.forget(func(principal string) bool { return principal == cached.principal })
		return p.lookup(ctx, key, t)
	}

	if known && !cached.expired && t.Issued <= cached.issued && time.Since(cached.askedAt) < cacheTTL {
		return cached.person, nil
	}

	timeout := lookupTimeout
	if known {
		timeout = refreshLookupTimeout
	}

	lookupCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	found, err := p.askGrain(lookupCtx, directory, key, t)
	if ctx.Err() != nil { // The client has disconnected, which says nothing about the cluster.
		return person{}, errNoPrincipal
	}

	if errors.Is(err, accounts.ErrErased) {
		if known { // This silo has missed the erasure.
			p.forget(func(principal string) bool { return principal == cached.principal })
		}
		return person{}, accounts.ErrErased
	}

	p.failing.NoteFor(err, 2*cacheTTL)

	p.mu.Lock()
	defer p.mu.Unlock()

	if err != nil {
		cached, known = p.cache[key]
		if !known {
			return person{}, errNoPrincipal
		}
		found = person{cached.principal, cmp.Or(t.Name, cached.name)}
	}

	if t.Issued < cached.issued && found.principal == cached.principal { // An older token may have a former name.
		found.name = cmp.Or(cached.name, found.name)
	}
	if p.forgetCount == forgetCount { // Otherwise the answer may be older than an erasure.
		p.store(key, cacheEntry{found, max(t.Issued, cached.issued), time.Now(), err != nil && cached.expired})
	}

	return found, nil
}

func (p *principals) askGrain(ctx context.Context, directory *logins.Directory, key string, t accounts.Token) (person, error) {
	var principal string
	var err error
	if directory.InUse() {
		principal, err = accounts.LinkedPrincipal(ctx, p.silo, directory, key, t)
	} else {
		principal, err = accounts.Principal(ctx, p.silo, key, t)
	}

	if err != nil {
		return person{}, err
	}
	if directory.IsErased(principal) {
		return person{}, accounts.ErrErased
	}
	if t.Name != "" {
		return person{principal, t.Name}, nil
	}

	record, err := accounts.GetUser(p.silo, principal).Record(ctx)
	return person{principal, record.Last.Name}, err
}

// store caches an entry. If the cache is full, it evicts an arbitrary other entry. The caller holds mu.
func (p *principals) store(key string, r cacheEntry) {
	if _, known := p.cache[key]; !known && len(p.cache) >= maxCached {
		for other := range p.cache {
			delete(p.cache, other)
			break
		}
	}

	p.cache[key] = r
}

// forget drops the matching principals from the cache, because they may have been erased.
func (p *principals) forget(match func(principal string) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forgetCount++
	maps.DeleteFunc(p.cache, func(_ string, r cacheEntry) bool { return match(r.principal) })
}

// expire makes the lookups of each cached principal ask its grain, until that has answered.
func (p *principals) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.forgetCount++
	for key, entry := range p.cache {
		entry.expired = true
		p.cache[key] = entry
	}
}

// sweepIfDue drops the principals that have not been used for maxStaleAge. It checks once per hour.
func (p *principals) sweepIfDue() {
	p.mu.Lock()
	defer p.mu.Unlock()

	if now := time.Now(); now.Sub(p.sweptAt) >= time.Hour {
		p.sweptAt = now
		maps.DeleteFunc(p.cache, func(_ string, r cacheEntry) bool { return now.Sub(r.askedAt) > maxStaleAge })
	}
}
