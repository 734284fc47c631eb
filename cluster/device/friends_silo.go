package device

import (
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Friends.step calls send, which creates at most one request of each requestKind. The host gets the requests from Friends.Take,
// sends them to the silo, and passes each answer to Friends.Answered. This file also handles the first kind of request, for the
// certificate, the grants and the revocation list. They are requested in each session, and renewed before they expire.
//
// See doc.go for the terms that this file uses.

// requests asks the silo for grants and statements on behalf of Friends. It also pushes the changes from friends
// (friends_push.go).
type requests struct {
	*env
	pusher     *pusher
	dueWork    *dueWork
	identity   *identity
	shared     *sharedSet
	units      *unitIndex
	statements *statements
	relay      *relay
	exchange   *exchange

	unsent []*Ask // for [Friends.Take]
	requestState
}

// requestState contains the fields of requests that are reset with each session.
type requestState struct {
	inFlightByKind [requestKinds]*Ask // the requests in flight
	nextTick       [requestKinds]int  // for each kind, the tick before which no further request is sent
	lastFailure    string             // why the last request failed

	renewAt             int64         // when the certificate and all grants are requested again
	scopes              []grant.Scope // the scopes whose grants must be requested
	revoked             bool          // there is a new revocation list
	nextRevocationsTick int           // the tick before which a new revocation list is not fetched

	authorRetryTick map[commit.Owner]int // the tick before which the units of an author are not retried
	blocked         map[*entry]int       // the tick since which an entry has been blocked
}

const (
	// statementTicks is how long a base waits for a statement. A variable that shows changes from friends waits for abandonTicks
	// instead.
	statementTicks = int(5 * time.Second / TickTime)
	// abandonTicks is how long silos may postpone a friend's change before the device abandons it. The device's own changes that
	// depend on it wait just as long.
	abandonTicks = int(time.Minute / TickTime)
	// renewInterval is the longest time between two renewals of the grants.
	renewInterval = int64(time.Hour)
)

// requestKind is a kind of request. One request of each kind may be in flight at a time, so no kind blocks another.
type requestKind uint8

const (
	forGrants requestKind = iota
	forStatements
	withUnits
	requestKinds
)

// Ask is a request to the silo.
type Ask struct {
	Request friend.Request

	kind      requestKind
	tick      int
	fetches   uint64 // fetcher.last when the request was created
	variables []*sharedVariable
	states    [][]byte // the state that the device expects for each variable
	units     []*unit  // the units that it pushes, or that its statements must cover
}

// changeSession is called after a session has begun or ended.
func (rq *requests) changeSession() {
	rq.requestState = requestState{authorRetryTick: map[commit.Owner]int{}, blocked: map[*entry]int{}}
	rq.dueWork.pushLater()
	rq.units.forgetDeclines()
	rq.statements.changeSession()
}

func (rq *requests) idle() bool {
	return len(rq.scopes) == 0 && !rq.revoked && rq.lastFailure == "" && rq.inFlightByKind == [requestKinds]*Ask{}
}

func (rq *requests) take() []*Ask {
	unsent := rq.unsent
	rq.unsent = nil
	return unsent
}

// Revoked tells Friends that the silo has a new revocation list.
func (f *Friends) Revoked() { f.requests.wantRevocations() }

func (rq *requests) wantRevocations() { rq.revoked = true }

func (rq *requests) wantGrant(s grant.Scope) { rq.scopes = append(rq.scopes, s) }

func (rq *requests) tick() {
	if rq.statements.session != 0 {
		rq.statements.tick(rq.inFlightByKind[forStatements])
		rq.dueWork.pushLater()
		rq.parkBlocked()
	}
}

// send sends the requests that are due.
func (rq *requests) send() {
	if rq.statements.session == 0 {
		return
	}

	for kind, next := range [requestKinds]func() *Ask{rq.nextGrantsRequest, rq.statements.nextRequest, rq.nextPush} {
		if rq.inFlightByKind[kind] != nil || rq.dueWork.ticks < rq.nextTick[kind] {
			continue
		}

		if a := next(); a != nil {
			a.kind, a.tick, rq.inFlightByKind[kind], rq.unsent = requestKind(kind), rq.dueWork.ticks, a, append(rq.unsent, a)
		}
	}
}

// Answered handles the answer to a request, or the error with which the request failed.
func (f *Friends) Answered(a *Ask, answer friend.Answer, err error) {
	f.requests.handleAnswer(a, answer, err)
}

// handleAnswer implements [Friends.Answered].
func (rq *requests) handleAnswer(a *Ask, answer friend.Answer, err error) {
	r := &a.Request

	// Ignore the answer to a request of an earlier session.
	if rq.inFlightByKind[a.kind] != a || rq.statements.session != rq.silo.number {
		return
	}

	parts := len(r.Scopes) + len(r.Wants) + len(r.Units)
	if err == nil && len(answer.Results) != parts {
		err = errors.New("the silo's answer does not match the request")
	}

	rq.inFlightByKind[a.kind], rq.lastFailure = nil, ""
	rq.out.wake()

	// A failed request gets zero results. Their outcome is friend.Again, so each item of the request is sent again after the
	// delay. WithoutFate strips the outcome, such as "not executed", from the error's text.
	if err != nil {
		rq.lastFailure, rq.nextTick[a.kind], answer = wire.WithoutFate(err.Error()),
			rq.dueWork.ticks+retryTicks, friend.Answer{Results: make([]friend.Result, parts)}
	}

	if errors.Is(err, wire.ErrUnsupported) || errors.Is(err, wire.ErrDenied) {
		rq.handleUnsupported(err)
		for i := range answer.Results {
			answer.Results[i].Outcome = friend.Later
		}
	}

	switch a.kind {
	case forGrants:
		rq.handleGrants(r, &answer)
	case forStatements:
		rq.statements.handleAnswer(a, answer.Results)
	default:
		rq.handlePushAnswer(a, answer.Results)
	}
}

// handleUnsupported lets the device work with a silo that does not support friends. The device keeps its grants, because the next
// silo may support them.
func (rq *requests) handleUnsupported(cause error) {
	rq.lastFailure = ""
	rq.statements.handleUnsupported(cause)
	for _, u := range rq.units.all {
		u.processed = false // no statement will remove it, so it must be abandoned after abandonTicks
	}
}

// nextGrantsRequest returns the next request for grants, a certificate or a revocation list, or nil if none is due.
func (rq *requests) nextGrantsRequest() *Ask {
	if rq.statements.unsupported != nil {
		rq.scopes, rq.revoked = nil, false
		return nil
	}

	renews := rq.clock.now() >= rq.renewAt
	if renews {
		rq.scopes = nil
		for _, s := range rq.identity.stored.Shares {
			rq.scopes = append(rq.scopes, s.Scope)
		}
	}

	var r friend.Request
	if renews || len(rq.scopes) > 0 {
		n := min(len(rq.scopes), friend.MaxScopes)
		r.Key, r.Scopes, rq.scopes = grant.NewSigner(rq.identity.scheme, rq.identity.stored.Seed).Public, rq.scopes[:n:n], rq.scopes[n:]
	} else if !rq.revoked || rq.dueWork.ticks < rq.nextRevocationsTick {
		return nil
	}

	rq.revoked = false
	return &Ask{Request: r}
}

// handleGrants handles the answer to a request from nextGrantsRequest. An answer without an authority (the cluster's public key)
// stands for a failed request, and causes everything to be requested again. The next renewal is due after a quarter of the
// certificate's lifetime, or after renewInterval if that is sooner.
func (rq *requests) handleGrants(r *friend.Request, a *friend.Answer) {
	now := rq.clock.now()
	revocationList, err := grant.DecodeBulletin(grant.Body(a.Bulletin))
	if err != nil || len(a.Authority) == 0 {
		rq.renewAt, rq.nextTick[forGrants] = 0, rq.dueWork.ticks+retryTicks
		return
	}

	rq.identity.setAuthority(a, revocationList)

	// All devices fetch each revocation list. So the longer the list is, the less often they fetch it.
	rq.nextRevocationsTick = rq.dueWork.ticks + len(revocationList.Revocations)
	if cert, err := grant.DecodeCertificate(grant.Body(a.Certificate)); err == nil && len(r.Key) > 0 {
		rq.identity.setCertificate(a.Certificate)
		if now >= rq.renewAt {
			rq.renewAt = now + max(min(renewInterval, (cert.Until-now)/4), int64(time.Second))
		}
	}

	var postponed []grant.Scope
	for i, scope := range r.Scopes {
		switch index, result := rq.identity.shareOf(scope), a.Results[i]; {
		case index < 0: // it was unshared meanwhile
		case result.Outcome == friend.Done:
			rq.identity.setGrant(index, result)
		case result.Outcome == friend.Never:
			rq.identity.refuseShare(index, result.Reason)
		case result.Outcome == friend.Later:
			postponed, rq.lastFailure, rq.nextTick[forGrants] = append(postponed, scope), result.Reason, rq.dueWork.ticks+retryTicks
		default:
			rq.scopes = append(rq.scopes, scope)
		}
	}

	rq.scopes = append(rq.scopes, postponed...) // put them last, so that a hook which hangs blocks no other scope
	rq.exchange.identityChanged()
	rq.recheckGrants(now)
}

// recheckGrants requests the statements that are missing, and requests again the grants that the revocation list has revoked.
func (rq *requests) recheckGrants(now int64) {
	if rq.identity.verifier.Revoked(rq.identity.certificate) {
		rq.renewAt, rq.nextTick[forGrants] = 0, rq.dueWork.ticks+1
	}

	for _, v := range rq.vars.sorted() {
		if !rq.shared.keepsStatement(v) {
			continue
		}

		if c := rq.shared.get(v.id); c.statement == nil && !c.requestInFlight {
			rq.statements.markOutdated(v.id)
		}

		for i, g := range rq.identity.grants {
			if g.Scope.Covers(v.id) && rq.identity.verifier.Allows(rq.identity.grants[i:i+1], v.id, false, now) < 0 && !slices.Contains(rq.scopes, g.Scope) {
				rq.scopes, rq.nextTick[forGrants] = append(rq.scopes, g.Scope), max(rq.nextTick[forGrants], rq.dueWork.ticks+1)
			}
		}
	}
}
