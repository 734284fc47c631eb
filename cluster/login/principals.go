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

// Each request of Silo.API needs the principal of its token, and a grain call each time would be slow and need a majority.
// So the silo caches principals. It asks the grain (accounts.Principal) for a newer token, and after askEvery. If the grain
// does not answer, the cached principal stays in use. An erasure reaches the cache through forget.

const (
	// askEvery is for how long a silo uses a principal without asking its grain.
	askEvery = time.Minute
	// askTime bounds that question, and askAgainTime one that the silo can do without.
	askTime, askAgainTime = 8 * time.Second, time.Second
	// rememberTime is for how long a principal is kept in case the grain does not answer.
	rememberTime = 24 * time.Hour
	// maxRemembered bounds them. Each takes about 250 bytes, and its name.
	maxRemembered = 100_000
)

var errNoPrincipal = fmt.Errorf("the silo cannot look up the principal: %w", grains.ErrNotExecuted)

// keyOf returns the key of a person's accounts.Subject. It is a hash, because logs and errors name the keys of grains.
func keyOf(issuer, subject string) string {
	return fmt.Sprintf("%x", sha256.Sum256(wire.AppendText(wire.AppendText(nil, issuer), subject)))
}

// principals finds the principals of persons, and remembers them.
type principals struct {
	silo      grains.Caller
	directory func() *logins.Directory // returns nil unless the application has global variables
	failing   wire.Failing

	mu        sync.Mutex
	known     map[string]remembered // by keyOf
	forgotten uint64                // counts the calls of forget
	swept     time.Time
}

// person is who a token stands for.
type person struct {
	principal string
	name      string // the last known name, for tokens that have none
}

type remembered struct {
	person
	issued int64     // of the newest token that the grain was asked about
	asked  time.Time // last, with or without an answer
}

func newPrincipals(silo grains.Caller) *principals {
	return &principals{silo: silo, known: map[string]remembered{}}
}

// of returns the principal of a person, and the last known name. The grain hears of each newer token, because that may have other claims.
func (p *principals) of(ctx context.Context, key string, t accounts.Token) (person, error) {
	p.mu.Lock()
	had, known := p.known[key]
	forgotten := p.forgotten
	p.mu.Unlock()

	directory := p.directory()
	if known && directory.IsErased(had.principal) { // The erasure has arrived before its revocation.
		p.forget(func(principal string) bool { return principal == had.principal })
		return p.of(ctx, key, t)
	}

	if known && t.Issued <= had.issued && time.Since(had.asked) < askEvery {
		return had.person, nil
	}

	within := askTime
	if known {
		within = askAgainTime
	}

	asking, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	found, err := p.ask(asking, directory, key, t)
	if ctx.Err() != nil { // The client has left, which says nothing about the cluster.
		return person{}, errNoPrincipal
	}

	if errors.Is(err, accounts.ErrErased) {
		if known { // This silo has missed the erasure.
			p.forget(func(principal string) bool { return principal == had.principal })
		}
		return person{}, accounts.ErrErased
	}

	p.failing.NoteFor(err, 2*askEvery)

	p.mu.Lock()
	defer p.mu.Unlock()

	if err != nil {
		had, known = p.known[key]
		if !known {
			return person{}, errNoPrincipal
		}
		found = person{had.principal, cmp.Or(t.Name, had.name)}
	}

	if t.Issued < had.issued && found.principal == had.principal { // An older token may have a former name.
		found.name = cmp.Or(had.name, found.name)
	}
	if p.forgotten == forgotten { // Otherwise the answer may be older than an erasure.
		p.remember(key, remembered{found, max(t.Issued, had.issued), time.Now()})
	}

	return found, nil
}

func (p *principals) ask(ctx context.Context, directory *logins.Directory, key string, t accounts.Token) (person, error) {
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

// remember makes room by dropping any other. The caller holds mu.
func (p *principals) remember(key string, r remembered) {
	if _, known := p.known[key]; !known && len(p.known) >= maxRemembered {
		for other := range p.known {
			delete(p.known, other)
			break
		}
	}

	p.known[key] = r
}

// forget drops some principals, which may have been erased.
func (p *principals) forget(is func(principal string) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forgotten++
	maps.DeleteFunc(p.known, func(_ string, r remembered) bool { return is(r.principal) })
}

// sweepIfDue drops those that have not been used for long. It looks once an hour.
func (p *principals) sweepIfDue() {
	p.mu.Lock()
	defer p.mu.Unlock()

	if now := time.Now(); now.Sub(p.swept) >= time.Hour {
		p.swept = now
		maps.DeleteFunc(p.known, func(_ string, r remembered) bool { return now.Sub(r.asked) > rememberTime })
	}
}
