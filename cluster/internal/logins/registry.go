package logins

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Source is a login.Login, as its silo sees it. The methods are called from any goroutine.
type Source interface {
	// LastClaims returns the claims that were last verified for a principal by any source. They are nil if no source makes
	// such principals. It is an error if they are erased, or too old to count.
	LastClaims(ctx context.Context, principal string) (*wire.Claims, error)
	// Forget drops what the source has in memory about a principal.
	Forget(principal string)
	// Examine is called every few seconds while the silo serves. It must not wait.
	Examine(*wire.Findings)
}

// Cache is implemented by each Source. It is apart, because the methods of Source are part of the importable API.
type Cache interface {
	// ForgetWhere is Forget for some principals.
	ForgetWhere(is func(principal string) bool)
}

// Registry has the sources of a silo, one for each issuer. The zero value has none, and so has nil.
type Registry struct {
	mu      sync.Mutex
	sources []Source
	given   atomic.Bool

	// Directory is that of the silo's present incarnation. It is nil if the application has no global variable.
	Directory atomic.Pointer[Directory]
}

// Add adds a source for good.
func (r *Registry) Add(s Source) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sources = append(r.sources, s)
}

// Sources returns all that were added. The caller does not change the slice.
func (r *Registry) Sources() []Source {
	if r == nil {
		return nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	return r.sources
}

// NoteClaims notes for good that a function who has given claims.
func (r *Registry) NoteClaims() {
	if r != nil {
		r.given.Store(true)
	}
}

// GivesClaims says whether NoteClaims was called since the silo started. A source alone does not count, because it may be that
// no endpoint uses it.
func (r *Registry) GivesClaims() bool { return r != nil && r.given.Load() }
