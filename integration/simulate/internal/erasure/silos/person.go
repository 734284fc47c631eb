package silos

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// person is a subject of the identity provider. The lock world.mu guards its lists.
type person struct {
	w       *world
	subject string
	follows context.Context // lasts while the erasures go on that this person's wait for; nil if they wait for none

	signIns    []*signIn
	principals []*principal
	erasures   []*erasure // those that include the login

	// unlinkedIn has the regions that gave the person a principal before they were linked, until that is erased.
	unlinkedIn []*region
	// maySplit says that the person may have different principals in different regions. See erasure.endSplit.
	maySplit bool
}

// signIn is one visit of the identity provider.
type signIn struct {
	token string
	name  string // a claim of the token, and a secret
	at    int64  // a tick
	time  time.Time
}

// principal is one that a login has returned.
type principal struct {
	name    string
	person  *person
	seenAt  int64             // the tick of that login
	givenIn map[*region]bool  // the regions in which logins have returned it
	endedIn map[*region]int64 // the tick at which a region has reported the end of its login
	erasure *erasure          // the one that includes its login, or nil
	secrets []*secret
}

// signInPause separates a sign-in from the erasure before it, because tokens count time in seconds.
const signInPause = 1100 * time.Millisecond

// newPerson returns a person who has signed in at the provider.
func (w *world) newPerson() *person {
	p := &person{w: w, subject: fmt.Sprint("person-", w.Tick())}
	p.signIn()

	w.mu.Lock()
	defer w.mu.Unlock()
	w.people = append(w.people, p)

	return p
}

// signIn gets the token that all later logins use.
func (p *person) signIn() {
	w := p.w
	s := &signIn{name: randomText(), at: w.Tick(), time: time.Now()}
	s.token = w.provider.Token(audience, logintest.User{Name: s.name, Subject: p.subject, SignedIn: s.time})
	w.Note("%s signs in as %s", p.subject, s.name)

	w.mu.Lock()
	defer w.mu.Unlock()
	p.signIns = append(p.signIns, s)
}

func (p *person) lastSignIn() *signIn {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()

	return p.signIns[len(p.signIns)-1]
}

// livePrincipals returns those whose login no erasure includes. The caller holds world.mu.
func (p *person) livePrincipals() []*principal {
	return slices.DeleteFunc(slices.Clone(p.principals), func(one *principal) bool { return one.erasure != nil })
}

// live stores data, and has it erased, as often as the plan says.
func (p *person) live() {
	w := p.w

	for left := w.plan.Value("erasures"); left > 0; left-- {
		w.eventually("new-logins", func(context.Context) error { return p.visit(model.Pick(1, 3, 5)) })

		busy := p.awaitErasure()
		e := p.newErasure(busy)
		e.run()

		if e.includes(loginKind) {
			p.checkEnded()
		}
		if e.includes(loginKind) && left > 1 { // The final checks present the last token again.
			time.Sleep(signInPause)
			p.signIn()
		}
	}
}

// standBy uses the application during the faults, and has other people log in for the first time. None of them is erased.
func (p *person) standBy() {
	for pause := time.Second; ; pause += pause / 2 {
		_ = p.visit(1) // The history has the outcome.

		if !p.w.hold(pause) {
			return
		}
		if model.OneIn(2) {
			p = p.w.newPerson()
		}
	}
}

// useUnlinkedClusters logs in at one cluster or at two, before they become regions.
func (p *person) useUnlinkedClusters() {
	w := p.w
	regions := w.allRegions()

	for range model.Pick(0, 1, 1, 2, 2) {
		r := model.Pick(regions...)

		w.mu.Lock()
		if !slices.Contains(p.unlinkedIn, r) {
			p.unlinkedIn = append(p.unlinkedIn, r)
		}
		p.maySplit = len(p.unlinkedIn) > 1
		w.mu.Unlock()

		w.eventually("new-logins", func(context.Context) error { return p.visitRegion(r, 1) })
	}
}

// visit logs in at one region or at several at once, and writes some secrets there. It fails unless one login has succeeded.
func (p *person) visit(writes int) error {
	regions := p.w.openRegions()
	if len(regions) == 0 {
		return errors.New("no region is open")
	}
	if model.OneIn(3) {
		regions = []*region{model.Pick(regions...)}
	}

	errs := make([]error, len(regions))
	var visits sync.WaitGroup
	for i, r := range regions {
		visits.Go(func() { errs[i] = p.visitRegion(r, writes) })
	}
	visits.Wait()

	if slices.Contains(errs, nil) {
		return nil
	}

	return errors.Join(errs...)
}

// visitRegion returns the error of its login.
func (p *person) visitRegion(r *region, writes int) error {
	at, err := r.anySilo()
	if err != nil {
		return err
	}

	found, err := p.logIn(at)
	if err != nil {
		return err
	}

	for range writes {
		found.writeSecret(at)
	}

	return nil
}

// errRefused stands for an answer that rejects the token.
var errRefused = errors.New("the token is refused")

// logIn presents the person's latest token at a silo, and checks the answer.
func (p *person) logIn(at *process) (*principal, error) {
	w := p.w
	attempt := loginAttempt{person: p, signIn: p.lastSignIn(), node: at.node, beganAt: w.Tick()}
	attempt.begin()

	var name string
	err := at.do(func(ctx context.Context) (err error) {
		request := &http.Request{Header: http.Header{"Authorization": {"Bearer " + attempt.signIn.token}}}
		name, err = at.login.Who(request.WithContext(ctx))
		return err
	})
	w.Note("#%d: %s logs in at %s: %q, %v", attempt.beganAt, p.subject, at.node.addr, name, err)

	switch {
	case err == nil:
		w.countOutcome("log-in", "succeeded")
		return attempt.checkPrincipal(name), nil
	case errors.Is(err, grains.ErrNotExecuted), errors.Is(err, errCallerEnded):
		w.countOutcome("log-in", "unknown")
		return nil, err
	default:
		w.countOutcome("log-in", "failed")
		attempt.checkRefusal(err)
		return nil, errRefused
	}
}
