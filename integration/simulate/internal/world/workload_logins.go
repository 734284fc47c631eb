package world

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// This file signs people in at an identity provider, logs them in in several regions at once, and erases some. A person who signs
// in again after an erasure has a new account. All regions must give one account the same principal, and no other account that one.

const issuer, audience = "https://login.example", "app"

// person is a subject of the provider. One goroutine at a time signs it in and erases it, but its logins are concurrent.
type person struct {
	*world
	name     string
	accounts list[*account]
}

// account is a person from one sign-in to its erasure.
type account struct {
	token      string
	signedInAt int64        // a tick
	secrets    list[string] // a claim of the token, and the entries of the diary

	mu        sync.Mutex
	principal string // empty until a login has succeeded
	atMain    int64  // a tick by which the main site had given it out, or never
	// The ticks at which its first erasure began, and at which one was reported complete, or never.
	erasingAt, erasedAt int64

	keys []cluster.EraseKey
	// pending is the region that has erased the account, if nothing is missing but the confirmations of other regions.
	pending *site
}

func (w *world) newProvider() *logintest.Provider {
	provider, err := logintest.New(logintest.Config{Issuer: issuer, TokenTime: 24 * time.Hour})
	w.verify("logins", err)
	return provider
}

// newLogin returns nil unless the plan has logins.
func (w *world) newLogin(s *silo.Silo) *login.Login {
	if w.provider == nil {
		return nil
	}

	l, err := login.New(s, login.Config{Issuer: issuer, Audience: audience, Client: w.provider.Client()})
	w.verify("logins", err)
	return l
}

func startLogins(w *world) workload {
	var people list[*person]
	w.repeat(3, 2*time.Second, func() {
		p := &person{world: w, name: fmt.Sprint("user-", w.tick())}
		people.add(p)
		p.live()
	})

	return workload{
		check: func() {
			w.finishErasures(people.all())
			time.Sleep(signInPause)
			for _, p := range people.all() {
				p.check()
			}
		},
		checkRestored: func(ctx context.Context, c grains.Caller, readAt int64) (err error) {
			l := w.newLogin(c.(*silo.Silo))
			for _, p := range people.all() {
				err = errors.Join(err, p.checkRestored(ctx, l, readAt))
			}
			return err
		},
	}
}

// live uses an account, and may erase it and begin another. Open pages keep logging in during the erasure.
func (p *person) live() {
	for {
		a := p.signIn()
		p.visit(a, true)
		if !p.hold(upTo(2*time.Second)) || a.principal == "" {
			return
		}

		p.visit(a, true)
		if oneIn(3) {
			return
		}

		var pages sync.WaitGroup
		pages.Go(func() {
			p.hold(upTo(time.Second))
			p.visit(a, false)
		})

		s := pick(p.sites...)
		o := p.begin("erase-login %s of %s", a.principal, p.name)
		a.beginErasure(o.id)
		wait := pick(time.Second, 8*time.Second)
		erased := p.finish(o, s.name+"-admin", p.within(o.what, 20*time.Second, func(ctx context.Context) error { return s.eraseLogins(ctx, wait, a) }))
		pages.Wait()

		if erased {
			p.note("the disks were searched for the secrets of %s: %v", a.principal, p.checkSecrets(a))
		}

		p.visit(a, false)
		if !erased && a.pending == nil || oneIn(2) || !p.hold(signInPause) {
			return
		}
	}
}

// signInPause separates a sign-in from the erasure before it. Tokens count time in seconds.
const signInPause = 1100 * time.Millisecond

func (p *person) signIn() *account {
	name := newSecret()
	a := &account{signedInAt: p.tick(), atMain: never, erasingAt: never, erasedAt: never}
	a.token = p.provider.Token(audience, logintest.User{Name: name, Subject: p.name, SignedIn: time.Now()})
	a.secrets.add(name)
	p.accounts.add(a)
	p.note("* %s signs in for account %d", p.name, len(p.accounts.all()))

	return a
}

// visit logs in in most regions at once, and may write into the diary there.
func (p *person) visit(a *account, writes bool) {
	var visits sync.WaitGroup
	for _, s := range p.sites {
		at, err := s.anySilo()
		if err != nil || oneIn(4) {
			continue
		}

		visits.Go(func() {
			var principal string
			p.doAt(&at.place, p.begin("log-in %s", p.name), func(ctx context.Context, _ grains.Caller) (err error) {
				principal, err = p.logIn(ctx, s, at, a)
				return err
			})

			if !writes || principal == "" {
				return
			}

			// A write with an unknown outcome could store its secret after the erasure, so nobody searches for that.
			secret := newSecret()
			if p.doAt(&at.place, p.begin("write-diary of %s", principal), func(ctx context.Context, c grains.Caller) error {
				return app.Diaries.At(c, principal).Add(ctx, secret)
			}) {
				a.secrets.add(secret)
			}
		})
	}

	visits.Wait()
}

func who(ctx context.Context, l *login.Login, token string) (principal string, _ error) {
	request := &http.Request{Header: http.Header{"Authorization": {"Bearer " + token}}}
	return l.Who(request.WithContext(ctx))
}

// isRefusal reports whether an error of Login.Who rejects the token.
func isRefusal(err error) bool { return err != nil && !errors.Is(err, grains.ErrNotExecuted) }

// logIn uses the token of the person's latest account, and checks the answer.
func (p *person) logIn(ctx context.Context, s *site, at *process, a *account) (string, error) {
	began := p.tick()
	principal, err := who(ctx, at.login, a.token)
	if at.dead.Load() {
		return "", errCallerCrashed
	}

	if wrong := p.judge(a, began, principal, err); wrong != nil {
		p.fail("logins", "at %s, the login of %s from tick %d %v", at.name, p.name, began, wrong)
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	if err == nil && principal != a.principal {
		return "", fmt.Errorf("the erasure of %s has not arrived", principal)
	}

	if err == nil && s == p.main {
		a.atMain = min(a.atMain, p.tick())
	}

	return principal, err
}

// judge compares the answer to a login with the person's history, and notes the account's principal if it is the first. While the
// erasure of an earlier account is incomplete, a region may still answer with that account, or refuse the new token.
func (p *person) judge(a *account, began int64, principal string, err error) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	mayRefuse := a.erasingAt != never
	for _, earlier := range p.accounts.all() {
		if earlier == a {
			break
		}

		switch isEarlier := err == nil && principal == earlier.principal; {
		case isEarlier && earlier.erasedAt < began:
			return fmt.Errorf("returns the erased principal %s", principal)
		case isEarlier:
			return nil
		}

		mayRefuse = mayRefuse || earlier.erasedAt > a.signedInAt
	}

	switch {
	case isRefusal(err) && !mayRefuse:
		return fmt.Errorf("is refused: %w", err)
	case err != nil:
		return nil
	case a.erasedAt < began:
		return fmt.Errorf("returns %s, although its token is older than the erasure of %s", principal, a.principal)
	case a.principal != "" && a.principal != principal:
		return fmt.Errorf("returns %s, and an earlier one has returned %s", principal, a.principal)
	}

	a.principal = principal
	return nil
}

// beginErasure chooses the keys to erase: the login, often with the diary.
func (a *account) beginErasure(tick int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.erasingAt = tick
	a.keys = []cluster.EraseKey{{Kind: "login.User", Key: a.principal}, {Kind: app.Diaries.Name, Key: a.principal}}[:pick(1, 2, 2)]
}

// eraseLogins erases accounts in one region, and notes how far it has come.
func (s *site) eraseLogins(ctx context.Context, wait time.Duration, accounts ...*account) error {
	var keys []cluster.EraseKey
	for _, a := range accounts {
		keys = append(keys, a.keys...)
	}

	data, err := s.admin.Data(ctx)
	if err != nil {
		return err
	}

	result, err := data.Erase(ctx, keys, cluster.EraseOptions{Wait: wait})
	for _, a := range accounts {
		a.mu.Lock()
		if err == nil {
			a.erasedAt = s.w.tick()
		} else if errors.Is(err, cluster.ErrNotErased) && result.Regions != nil && len(result.Remains) == len(result.Regions.Unconfirmed) {
			a.pending = s
		}
		a.mu.Unlock()
	}

	return err
}

// checkSecrets searches the disks of all regions for what an erasure has covered.
func (p *person) checkSecrets(a *account) (err error) {
	secrets := a.secrets.all()
	if len(a.keys) == 1 { // The diary was not erased.
		secrets = secrets[:1]
	}

	for _, secret := range secrets {
		err = errors.Join(err, p.checkErased(a.principal, secret, p.sites...))
	}

	return err
}

// finishErasures does what the manual advises after incomplete erasures. It waits for those that lack only confirmations, and
// repeats the others in one batch.
func (w *world) finishErasures(people []*person) {
	var repeated []*account
	for _, p := range people {
		for _, a := range p.accounts.all() {
			switch {
			case a.erasingAt == never || a.erasedAt != never:
			case a.pending == nil:
				repeated = append(repeated, a)
			default:
				w.eventually("erasure", a.pending.hasNoErasureDue)
				a.erasedAt = w.tick()
				w.eventually("erasure", func(context.Context) error { return p.checkSecrets(a) }) // before the batch replaces the files
			}
		}
	}

	if len(repeated) > 0 {
		w.eventuallyWithin("erasure", patience, func(ctx context.Context) error { return pick(w.sites...).eraseLogins(ctx, time.Minute, repeated...) })
	}
}

func (s *site) hasNoErasureDue(ctx context.Context) error {
	links, err := s.links(ctx)
	if slices.ContainsFunc(links, func(l cluster.LinkReport) bool { return l.ErasureDue }) {
		return fmt.Errorf("the status of %s shows an erasure as due: %+v", s.name, links)
	}
	return err
}

// atEachSilo waits until a check succeeds at all silos of all regions.
func (p *person) atEachSilo(check func(context.Context, *site, *process) error) {
	for _, s := range p.sites {
		p.eventually("logins", func(ctx context.Context) error {
			for _, at := range s.serving() {
				if err := check(ctx, s, at); err != nil {
					return fmt.Errorf("%s at %s: %w", p.name, at.name, err)
				}
			}

			return nil
		})
	}
}

// check searches for what the person's erasures have left. Afterwards the person must have one principal everywhere.
func (p *person) check() {
	var latest *account
	overlaps := false // The latest sign-in was made during an erasure, so its token may be refused.
	for _, a := range p.accounts.all() {
		overlaps = latest != nil && latest.erasedAt > a.signedInAt
		latest = a
		if a.erasingAt == never {
			continue
		}

		p.eventually("erasure", func(context.Context) error { return p.checkSecrets(a) })
	}

	if latest.erasingAt != never {
		p.atEachSilo(func(ctx context.Context, s *site, at *process) error {
			if _, err := p.logIn(ctx, s, at, latest); !isRefusal(err) {
				return err
			}
			return nil
		})
	}

	switch {
	case latest.erasingAt != never:
		latest = p.signIn()
	case overlaps:
		latest.token = p.provider.Token(audience, logintest.User{Name: latest.secrets.all()[0], Subject: p.name, SignedIn: time.Now()})
	}

	p.atEachSilo(func(ctx context.Context, s *site, at *process) error {
		_, err := p.logIn(ctx, s, at, latest)
		return err
	})
}

// checkRestored checks that a restored cluster gives out the principal that the main site had given out before the backup.
func (p *person) checkRestored(ctx context.Context, l *login.Login, backupAt int64) error {
	a := p.accounts.all()[0]
	if a.atMain > backupAt || a.erasingAt != never {
		return nil
	}

	principal, err := who(ctx, l, a.token)
	if err == nil && principal != a.principal {
		p.fail("logins", "the restored cluster gives %s the principal %s instead of %s", p.name, principal, a.principal)
	}

	return err
}
