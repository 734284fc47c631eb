package protocol

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/erasure/profiles"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn"
)

// person is a subject of an identity provider. The lock world.mu guards the fields below unlinked.
type person struct {
	w        *world
	subject  string
	unlinked string // the random principal that the first region has given out before it was linked, or ""

	signedIn int64      // in seconds since 1970
	current  *principal // the one since the last sign-in; nil until a login has returned it
}

// principal is one that a login has returned. The lock world.mu guards its secrets and its erasure.
type principal struct {
	name    string
	person  *person
	secrets []secret
	erasure *erasure // nil until one begins
}

// secret is a random text whose write was acknowledged.
type secret struct {
	text     string
	cluster  *linked.Cluster
	position uint64 // the end of that cluster's ledger at the acknowledgement
}

// randomText returns text that occurs nowhere else.
func randomText() string { return strconv.FormatUint(rand.Uint64()|1<<63, 36) }

func (w *world) newPerson() *person {
	p := &person{w: w, subject: fmt.Sprint("person-", w.Tick()), signedIn: time.Now().Unix()}
	if w.Plan.On("unlinked") && len(w.liveClusters()) == 0 && model.OneIn(2) {
		p.unlinked = "user:" + randomText()
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.people = append(w.people, p)

	return p
}

func (w *world) allPeople() []*person {
	w.mu.Lock()
	defer w.mu.Unlock()

	return slices.Clip(w.people)
}

// live stores data, and has it erased, as often as the plan says.
func (p *person) live() {
	w := p.w

	for range w.Plan.Value("erasures") {
		if !p.skipsVisit() {
			w.eventually("new-logins", p.visit)
		}
		w.mayFail(3)
		time.Sleep(model.UpTo(model.Pick(10*time.Millisecond, time.Second)))

		var pages sync.WaitGroup
		erasing, endPages := context.WithCancel(context.Background())
		pages.Go(func() { p.usePages(erasing) })

		p.erase()
		endPages()
		pages.Wait()
		_ = p.visit() // It checks that the token is refused.

		time.Sleep(time.Until(time.Unix(time.Now().Unix()+1, 0))) // Tokens count time in seconds.
		w.mu.Lock()
		p.signedIn = time.Now().Unix()
		p.current = nil
		w.mu.Unlock()
	}
}

// skipsVisit reports whether the person is erased without another login. The random principal may then be unpublished.
func (p *person) skipsVisit() bool {
	w := p.w
	w.mu.Lock()
	defer w.mu.Unlock()

	if p.unlinked == "" || w.principals[p.unlinked] != nil || model.OneIn(3) {
		return false
	}

	p.current = &principal{name: p.unlinked, person: p}
	w.principals[p.unlinked] = p.current

	return true
}

// standBy uses the application during the faults, and has other people log in for the first time. None of them is erased.
func (p *person) standBy() {
	for pause := 300 * time.Millisecond; p.w.hold(pause); pause += pause / 2 {
		_ = p.visit() // The history has the outcome.

		if model.OneIn(3) {
			p = p.w.newPerson()
		}
	}
}

// visit logs in at all regions at once, and writes a secret in each. It fails unless one login has succeeded.
func (p *person) visit() error {
	clusters := p.w.openClusters()
	errs := make([]error, len(clusters))

	var visits sync.WaitGroup
	for i, c := range clusters {
		visits.Go(func() {
			errs[i] = atAnySilo(c, func(ctx context.Context, silo *linked.Process) error {
				found, err := p.logIn(ctx, silo)
				if err == nil {
					found.writeSecret(ctx, silo)
				}
				return err
			})
		})
	}
	visits.Wait()

	if slices.Contains(errs, nil) {
		return nil
	}

	return errors.Join(append(errs, errors.New("no login has succeeded"))...)
}

// errRefused is the answer to a token from before an erasure.
var errRefused = errors.New("the token is refused")

// logIn asks the directory for the person's principal, and checks the answer. It stands for accounts.LinkedPrincipal.
func (p *person) logIn(ctx context.Context, silo *linked.Process) (*principal, error) {
	w := p.w
	beganAt := w.Tick()
	applied := silo.Applied()

	name, erased, err := p.askDirectory(ctx, silo)
	if !silo.Runs() {
		return nil, errCallerEnded
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	if err == nil && erased != 0 && p.signedIn <= erased {
		err = errRefused
	}
	w.Note("#%d: %s logs in at %v: %q, erased at %d, %v", beganAt, p.subject, silo.Run, name, erased, err)
	w.countOutcome("log-in", err, errRefused)

	if errors.Is(err, errRefused) && (p.current == nil || p.current.erasure == nil) {
		w.Fail("new-logins", "login #%d of %s is refused, although no erasure follows its sign-in", beganAt, p.subject)
	}
	if err != nil {
		return nil, err
	}

	if w.principals[name] == nil && p.awaitsTime(beganAt) {
		return nil, errors.New("the region does not know whose principal is erased")
	}

	found := p.checkPrincipal(name, beganAt)
	if found.erasure != nil && found.erasure.hasEndedAt(silo.Cluster, applied) {
		w.Fail("erased-logins", "login #%d of %s returns %s, although %v had applied its erasure", beganAt, p.subject, name, silo.Run)
	}

	return found, nil
}

// awaitsTime reports whether the time of the person's erasure may not have reached all regions at a tick, because the erasing region
// did not know the person. The caller holds world.mu.
func (p *person) awaitsTime(tick int64) bool {
	if p.current == nil || p.current.erasure == nil {
		return false
	}

	return p.current.erasure.isEarly && p.current.erasure.confirmedAt > tick
}

// askDirectory returns the offered principal, and the time of the last erasure. A person with a random principal is routed to a
// silo only when that shows the first region's principals as published.
func (p *person) askDirectory(ctx context.Context, silo *linked.Process) (name string, erased int64, _ error) {
	if !silo.Logins.InUse() {
		return "", 0, fmt.Errorf("%v does not use the directory yet", silo.Run)
	}

	shared, name, erased, err := silo.Logins.AwaitOffer(ctx, p.subject)
	if err == nil && p.unlinked != "" && !shared.HasPublished(p.w.Regions()[0].Name) {
		err = fmt.Errorf("%v lacks the principals of the first region", silo.Run)
	}
	if err != nil || p.unlinked == "" { // Only such a person's erasure can be unshared here.
		return name, erased, err
	}

	last, err := shared.LastErasure(ctx, p.subject)

	return name, max(erased, last), err
}

// checkPrincipal checks the answer of a login that began at a tick, and records it. The caller holds world.mu.
func (p *person) checkPrincipal(name string, beganAt int64) *principal {
	w := p.w
	found := w.principals[name]

	switch {
	case found != nil && found.person != p:
		w.Fail("one-principal", "login #%d of %s returns the principal of %s", beganAt, p.subject, found.person.subject)
	case found != nil && found.erasure != nil && found.erasure.confirmedAt < beganAt:
		w.Fail("erased-logins", "login #%d of %s returns %s after its erasure", beganAt, p.subject, name)
	case found != nil:
		return found
	case p.current != nil && p.current.erasure != nil:
		w.Fail("erased-logins", "login #%d of %s returns %s, although its token is older than the erasure of %s", beganAt, p.subject, name, p.current.name)
	case p.current != nil:
		w.Fail("one-principal", "login #%d of %s returns %s, and an earlier one has returned %s", beganAt, p.subject, name, p.current.name)
	case p.unlinked != "" && w.principals[p.unlinked] == nil && name != p.unlinked:
		w.Fail("one-principal", "login #%d of %s returns %s, although %s is published", beganAt, p.subject, name, p.unlinked)
	}

	p.current = &principal{name: name, person: p}
	w.principals[name] = p.current

	return p.current
}

// writeSecret adds a new secret to the principal's global variable.
func (p *principal) writeSecret(ctx context.Context, silo *linked.Process) {
	w := p.person.w
	text := randomText()
	add := func(ctx context.Context) error { return profiles.Posts.At(silo, p.name).Add(ctx, text) }

	var err error
	if model.OneIn(2) {
		err = txn.Atomic(ctx, silo, add)
	} else {
		err = add(ctx)
	}
	if !silo.Runs() {
		err = errCallerEnded
	}

	w.Note("%v: %s is written to %s: %v", silo.Run, text, p.name, err)
	w.countOutcome("write", err, variable.ErrDeleted, grains.ErrNotExecuted)

	if err == nil {
		position := silo.Cluster.Ledger().Pos()

		w.mu.Lock()
		defer w.mu.Unlock()
		p.secrets = append(p.secrets, secret{text, silo.Cluster, position})
	}
}
