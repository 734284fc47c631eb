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

// Friends.step calls send, which makes up to one request of each requestKind. The host gets them from Friends.Take, sends
// them to the silo, and passes each answer to Friends.Answered. This file also handles the first kind: the certificate, the
// grants and the bulletin, which it asks for in each session and renews before they expire.

// requests asks the silo for what Friends needs of it: grants and statements. It also hands in the changes of friends (friends_handin.go).
type requests struct {
	*env
	handIns    *handIns
	dueWork    *dueWork
	identity   *identity
	shared     *sharedSet
	units      *unitIndex
	statements *statements
	carrier    *carrier
	exchange   *exchange

	unsent []*Ask // for [Friends.Take]
	requestState
}

// requestState is the fields of requests that are reset with each session.
type requestState struct {
	asks   [requestKinds]*Ask // under way
	pauses [requestKinds]int  // for each kind, the tick before which no further request is sent
	why    string             // why the last one has failed

	renewAt int64         // when the certificate and all grants are asked for again
	scopes  []grant.Scope // whose grants are to be asked for
	revoked bool          // there is a new bulletin
	quiet   int           // the tick before which a new bulletin is not fetched

	putOff  map[commit.Owner]int // the tick before which the units of an author are not tried again
	blocked map[*entry]int       // the tick since which an entry is held up
}

const (
	// statementTicks is how long a base waits for a statement. One that shows changes of friends waits for giveUpTicks.
	statementTicks = int(5 * time.Second / TickTime)
	// giveUpTicks is for how long silos may put off a friend's change before the device gives it up. The device's own changes
	// that need it wait for as long.
	giveUpTicks = int(time.Minute / TickTime)
	// renewTime is how often grants are renewed at least.
	renewTime = int64(time.Hour)
)

// requestKind is a kind of request. One of each is under way at a time, so none holds up another.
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
	fetches   uint64 // fetcher.last when it was made
	variables []*sharedVariable
	states    [][]byte // what the device expects of each
	units     []*unit  // that it hands in, or that its statements must count
}

// changeSession follows the beginning or the end of a session.
func (rq *requests) changeSession() {
	rq.requestState = requestState{putOff: map[commit.Owner]int{}, blocked: map[*entry]int{}}
	rq.dueWork.handInLater()
	rq.units.forgetDeclines()
	rq.statements.changeSession()
}

func (rq *requests) idle() bool {
	return len(rq.scopes) == 0 && !rq.revoked && rq.why == "" && rq.asks == [requestKinds]*Ask{}
}

func (rq *requests) take() []*Ask {
	unsent := rq.unsent
	rq.unsent = nil
	return unsent
}

// Revoked says that the silo has a new bulletin.
func (f *Friends) Revoked() { f.requests.wantBulletin() }

func (rq *requests) wantBulletin() { rq.revoked = true }

func (rq *requests) wantGrant(s grant.Scope) { rq.scopes = append(rq.scopes, s) }

func (rq *requests) tick() {
	if rq.statements.session != 0 {
		rq.statements.tick(rq.asks[forStatements])
		rq.dueWork.handInLater()
		rq.parkBlocked()
	}
}

// send sends the requests that are due.
func (rq *requests) send() {
	if rq.statements.session == 0 {
		return
	}

	for e, next := range [requestKinds]func() *Ask{rq.askGrants, rq.statements.ask, rq.askToApply} {
		if rq.asks[e] != nil || rq.dueWork.ticks < rq.pauses[e] {
			continue
		}

		if a := next(); a != nil {
			a.kind, a.tick, rq.asks[e], rq.unsent = requestKind(e), rq.dueWork.ticks, a, append(rq.unsent, a)
		}
	}
}

// Answered takes the answer to a request, or why there is none.
func (f *Friends) Answered(a *Ask, answer friend.Answer, err error) {
	f.requests.answered(a, answer, err)
}

// answered is [Friends.Answered].
func (rq *requests) answered(a *Ask, answer friend.Answer, err error) {
	r := &a.Request

	// Ignore the answer to a request of an earlier session.
	if rq.asks[a.kind] != a || rq.statements.session != rq.silo.number {
		return
	}

	parts := len(r.Scopes) + len(r.Wants) + len(r.Units)
	if err == nil && len(answer.Results) != parts {
		err = errors.New("the silo has answered something else than it was asked")
	}

	rq.asks[a.kind], rq.why = nil, ""
	rq.out.wake()

	// A failed request gets zero results. Their outcome is Again, so each part is asked for again after the pause.
	if err != nil {
		rq.why, rq.pauses[a.kind], answer = wire.WithoutFate(err.Error()), rq.dueWork.ticks+retryTicks, friend.Answer{Results: make([]friend.Result, parts)}
	}

	if errors.Is(err, wire.ErrUnsupported) || errors.Is(err, wire.ErrDenied) {
		rq.close(err)
		for i := range answer.Results {
			answer.Results[i].Outcome = friend.Later
		}
	}

	switch a.kind {
	case forGrants:
		rq.takeGrants(r, &answer)
	case forStatements:
		rq.statements.answered(a, answer.Results)
	default:
		rq.takeVerdicts(a, answer.Results)
	}
}

// close lets the device work with a silo that serves no friends. It keeps its grants: the next silo may be another.
func (rq *requests) close(why error) {
	rq.why = ""
	rq.statements.close(why)
	for _, u := range rq.units.all {
		u.counted = false // no statement will remove it, so it must be given up after giveUpTicks
	}
}

// askGrants returns the next request for grants, a certificate or a bulletin; nil if none is due.
func (rq *requests) askGrants() *Ask {
	if rq.statements.closed != nil {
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
	} else if !rq.revoked || rq.dueWork.ticks < rq.quiet {
		return nil
	}

	rq.revoked = false
	return &Ask{Request: r}
}

// takeGrants takes the answer to askGrants. An answer without an authority is that of a failed request, and has everything
// asked for again. The next renewal is due after a quarter of the certificate's life, or after renewTime if that is sooner.
func (rq *requests) takeGrants(r *friend.Request, a *friend.Answer) {
	now := rq.clock.now()
	bulletin, err := grant.DecodeBulletin(grant.Body(a.Bulletin))
	if err != nil || len(a.Authority) == 0 {
		rq.renewAt, rq.pauses[forGrants] = 0, rq.dueWork.ticks+retryTicks
		return
	}

	rq.identity.setAuthority(a, bulletin)

	// All devices fetch each bulletin. So the longer it is, the less often they do.
	rq.quiet = rq.dueWork.ticks + len(bulletin.Revocations)
	if own, err := grant.DecodeCertificate(grant.Body(a.Certificate)); err == nil && len(r.Key) > 0 {
		rq.identity.setCertificate(a.Certificate)
		if now >= rq.renewAt {
			rq.renewAt = now + max(min(renewTime, (own.Until-now)/4), int64(time.Second))
		}
	}

	var later []grant.Scope
	for i, scope := range r.Scopes {
		switch at, result := rq.identity.shareOf(scope), a.Results[i]; {
		case at < 0: // it was unshared meanwhile
		case result.Outcome == friend.Done:
			rq.identity.setGrant(at, result)
		case result.Outcome == friend.Never:
			rq.identity.refuseShare(at, result.Reason)
		case result.Outcome == friend.Later:
			later, rq.why, rq.pauses[forGrants] = append(later, scope), result.Reason, rq.dueWork.ticks+retryTicks
		default:
			rq.scopes = append(rq.scopes, scope)
		}
	}

	rq.scopes = append(rq.scopes, later...) // last, so that a hook which hangs holds up no other
	rq.exchange.identityChanged()
	rq.reviewGrants(now)
}

// reviewGrants asks for the statements that are missing, and again for the grants that the bulletin has ended.
func (rq *requests) reviewGrants(now int64) {
	if rq.identity.judge.Revoked(rq.identity.certificate) {
		rq.renewAt, rq.pauses[forGrants] = 0, rq.dueWork.ticks+1
	}

	for _, v := range rq.vars.sorted() {
		if !rq.shared.follows(v) {
			continue
		}

		if c := rq.shared.get(v.id); c.statement == nil && !c.asking {
			rq.statements.outdate(v.id)
		}

		for i, g := range rq.identity.grants {
			if g.Scope.Covers(v.id) && rq.identity.judge.Allows(rq.identity.grants[i:i+1], v.id, false, now) < 0 && !slices.Contains(rq.scopes, g.Scope) {
				rq.scopes, rq.pauses[forGrants] = append(rq.scopes, g.Scope), max(rq.pauses[forGrants], rq.dueWork.ticks+1)
			}
		}
	}
}
