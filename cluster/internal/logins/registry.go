package logins

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Source is a login.Login, as its silo sees it. The methods are called from any goroutine.
type Source interface {
	// LastClaims returns the claims that any source last verified for a principal. It returns nil if no source creates such
	// principals, and an error if the claims are erased, or too old to be valid.
	LastClaims(ctx context.Context, principal string) (*wire.Claims, error)
	// Forget drops what the source has in memory about a principal.
	Forget(principal string)
	// Examine reports health warnings. It is called every few seconds while the silo serves. It must not block.
	Examine(*wire.Findings)
}

// Cache is implemented by each Source. It is a separate interface, because the methods of Source are part of the importable API.
type Cache interface {
	// ForgetWhere is like Forget, for all principals that match a predicate.
	ForgetWhere(is func(principal string) bool)
	// Expire makes the source look each cached principal up again before its next use. It still uses the cached value if that fails.
	Expire()
}

// Registry holds the sources of a silo, one for each OpenID Connect provider. The zero value and a nil Registry have no sources.
type Registry struct {
	mu                sync.Mutex
	sources           []Source
	hasSuppliedClaims atomic.Bool

	// Directory gives a person the same principal in all linked regions, and belongs to the silo's current incarnation. It is nil
	// if the application has no global variable.
	Directory atomic.Pointer[Directory]
}

// Add adds a source permanently.
func (r *Registry) Add(s Source) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sources = append(r.sources, s)
}

// Sources returns all sources that were added. The caller must not change the slice.
func (r *Registry) Sources() []Source {
	if r == nil {
		return nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	return r.sources
}

// ForgetWhere calls [Cache.ForgetWhere] on all sources.
func (r *Registry) ForgetWhere(matches func(principal string) bool) {
	for _, source := range r.Sources() {
		source.(Cache).ForgetWhere(matches)
	}
}

// Expire calls [Cache.Expire] on all sources.
func (r *Registry) Expire() {
	for _, source := range r.Sources() {
		source.(Cache).Expire()
	}
}

// NoteClaims permanently records that an authentication function has supplied claims.
func (r *Registry) NoteClaims() {
	if r != nil {
		r.hasSuppliedClaims.Store(true)
	}
}

// GivesClaims reports whether NoteClaims was called since the silo started. Adding a source is not enough, because possibly no
// endpoint uses it.
func (r *Registry) GivesClaims() bool { return r != nil && r.hasSuppliedClaims.Load() }
