package silos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// loginAttempt is one login, whose answer is compared with the person's history.
type loginAttempt struct {
	person  *person
	signIn  *signIn
	node    *node
	beganAt int64 // a tick
}

func (a loginAttempt) String() string {
	return fmt.Sprintf("login #%d of %s at %s", a.beganAt, a.person.subject, a.node.addr)
}

// begin notes if the login may give the person a second principal. That is so in a region that has yet to get the principal
// from the cluster that made it.
func (a loginAttempt) begin() {
	p := a.person
	w := a.person.w
	w.mu.Lock()
	defer w.mu.Unlock()

	isElsewhere := len(p.unlinkedIn) > 0 && !slices.Contains(p.unlinkedIn, a.node.region)
	if isElsewhere && w.sharedAt.Load() > a.beganAt {
		p.maySplit = true
	}
}

// principalNamed returns the record of a principal, which must be the person's. The caller holds world.mu.
func (p *person) principalNamed(name string) *principal {
	w := p.w

	found := w.principals[name]
	if found == nil {
		found = &principal{name: name, person: p, seenAt: w.Tick(), givenIn: map[*region]bool{}, endedIn: map[*region]int64{}}
		w.principals[name] = found
		p.principals = append(p.principals, found)
	}

	if found.person != p {
		w.Fail("one-principal", "%s has got the principal %s of %s", p.subject, name, found.person.subject)
	}

	return found
}

// checkPrincipal checks the answer of a login that has succeeded, and records it.
func (a loginAttempt) checkPrincipal(name string) *principal {
	p := a.person
	w := a.person.w
	w.mu.Lock()
	defer w.mu.Unlock()

	isNew := w.principals[name] == nil
	found := p.principalNamed(name)

	a.checkNotErased(found)
	a.checkOnlyPrincipal(found)

	if last := len(p.erasures) - 1; last >= 0 && isNew {
		a.checkAfterErasure(found, p.erasures[last])
	}
	found.givenIn[a.node.region] = true

	return found
}

// checkNotErased fails if all regions had confirmed the principal's erasure, or this region had ended its login. A silo that was
// cut off meanwhile may still use its cache. The caller holds world.mu.
func (a loginAttempt) checkNotErased(found *principal) {
	e := found.erasure
	if e == nil {
		return
	}

	if e.confirmedAt(found) < a.beganAt {
		e.w.Fail("erased-logins", "%v returns %s after the end of %v", a, found.name, e)
	}

	endedAt := found.endedIn[a.node.region]
	if endedAt != 0 && endedAt < a.beganAt && a.node.cutOffUntil.Load() < e.beganAt {
		e.w.Fail("erased-logins", "%v returns %s, although %v had ended that login in this region", a, found.name, e)
	}
}

// checkOnlyPrincipal fails if the person has another principal that is not being erased. Even a person who may have one in each
// region keeps the one that a region has given out. The caller holds world.mu.
func (a loginAttempt) checkOnlyPrincipal(found *principal) {
	p := a.person
	if found.erasure != nil {
		return
	}

	for _, other := range p.livePrincipals() {
		if other != found && (!p.maySplit || other.givenIn[a.node.region]) {
			p.w.Fail("one-principal", "%v returns %s, and an earlier one has returned %s", a, found.name, other.name)
		}
	}
}

// checkAfterErasure checks a new principal of a person whose login was erased, or is being erased. The caller holds world.mu.
func (a loginAttempt) checkAfterErasure(found *principal, e *erasure) {
	isUnconfirmed := func(p *principal) bool { return e.confirmedAt(p) > a.beganAt }
	mayBeUnknown := a.person.maySplit && slices.ContainsFunc(e.principals, isUnconfirmed)

	if a.signIn.at < e.beganAt && (e.finished || !mayBeUnknown) {
		e.w.Fail("erased-logins", "%v returns the new principal %s, although its token is older than %v", a, found.name, e)
	}

	if a.person.maySplit && !e.finished {
		e.add(found) // It may be an alias of an erased principal, and end with that.
	}
}

// checkRefusal fails unless the reason is an erasure, and one may be later than the sign-in.
func (a loginAttempt) checkRefusal(err error) {
	w := a.person.w
	if !strings.Contains(err.Error(), "has been erased") {
		w.Fail("new-logins", "%v is refused for another reason than an erasure: %v", a, err)
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	mayBeLater := func(e *erasure) bool { return e.datedBy.IsZero() || a.signIn.time.Unix() <= e.datedBy.Unix() }
	if !slices.ContainsFunc(a.person.erasures, mayBeLater) {
		w.Fail("new-logins", "%v is refused, although no erasure follows its sign-in: %v", a, err)
	}
}

// checkEnded presents the token from before an erasure at each silo, unless the person has signed in since.
func (p *person) checkEnded() {
	for _, r := range p.w.openRegions() {
		for _, at := range r.serving() {
			_, _ = p.logIn(at) // It checks the answer.
		}
	}
}

// checkLogins presents each person's last token at all silos, also at those that have started since an erasure. Then each
// person must be able to log in at each silo.
func (w *world) checkLogins() {
	for _, r := range w.allRegions() {
		r.awaitSilos()
	}

	for _, p := range w.allPeople() {
		if len(p.erasures) > 0 { // No erasure begins any more.
			p.checkEnded()
		}
	}

	for _, r := range w.allRegions() {
		for _, p := range w.allPeople() {
			w.eventually("new-logins", func(context.Context) error { return p.logInAtEachSilo(r) })
		}
	}
}

// logInAtEachSilo signs in again if the token is rightly refused.
func (p *person) logInAtEachSilo(r *region) error {
	for _, at := range r.serving() {
		_, err := p.logIn(at)
		if errors.Is(err, errRefused) {
			time.Sleep(signInPause)
			p.signIn()
		}
		if err != nil {
			return fmt.Errorf("%s cannot log in at %s: %w", p.subject, at.node.addr, err)
		}
	}

	return nil
}
