package device

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const (
	// lapseTicks is how long a base waits for a statement. One that shows changes of friends waits for patienceTicks.
	lapseTicks = int(5 * time.Second / TickTime)
	// patienceTicks is for how long silos may put off a friend's change before the device gives it up. The device's own changes
	// that need it wait for as long.
	patienceTicks = int(time.Minute / TickTime)
	// renewTime is how often grants are renewed at least.
	renewTime = int64(time.Hour)
)

// errand is a kind of request. One of each is under way at a time, so none holds up another.
type errand uint8

const (
	forGrants errand = iota
	forStatements
	withParcels
	errands
)

// Ask is a request to the silo.
type Ask struct {
	Request friend.Request

	errand  errand
	tick    int
	fetches uint64
	commons []*common
	states  [][]byte  // what the device expects of each
	parcels []*parcel // that it hands in, or that its statements must count
}

// desk is what Friends does in one session with a silo.
type desk struct {
	link   *link
	closed error // why the silo serves no friends
	asks   [errands]*Ask
	pauses [errands]int // the tick before which there is no further one
	why    string       // the last one has failed

	renewAt int64         // when all is asked for again
	scopes  []grant.Scope // whose grants are to be asked for
	revoked bool          // there is a new bulletin
	quiet   int           // the tick before which that is not fetched

	outdated []*common // some may be up to date, or forgotten
	unfit    map[wire.ID]*common

	waitsSince int // the tick from which statements have waited for the cut; 0 if none does

	loaded  bool                 // there may be parcels to hand in
	putOff  map[commit.Owner]int // the tick before which those of an author are not tried again
	blocked map[*entry]int       // the tick since which an entry is held up
}

func (d *desk) idle(parcels int) bool {
	return d.link == nil || parcels+len(d.scopes)+len(d.outdated) == 0 && !d.revoked && d.why == "" && d.asks == [errands]*Ask{}
}

// changeDesk follows the beginning or the end of a session.
func (f *Friends) changeDesk() {
	m := f.m
	f.desk = desk{link: m.silo, loaded: true, unfit: map[wire.ID]*common{}, putOff: map[commit.Owner]int{}, blocked: map[*entry]int{}}
	maps.DeleteFunc(f.declined, func(_ strand, d decline) bool { return !d.final })
	for _, c := range f.commons {
		if c.next != nil {
			c.next, c.doubts = nil, max(c.doubts, 1)
		}
	}
	if f.progress++; m.silo == nil {
		return
	}
	f.identify()
	for _, c := range f.commons {
		c.outdated, c.asking, c.retry = false, false, 0
	}
	for _, v := range m.sorted() {
		if !f.follows(v) {
			continue
		}
		c := f.common(v.id)
		staged := len(v.early)+len(v.staged)+len(v.answered)+len(v.log)+v.ofFriends > 0
		if staged || c.statement == nil || m.Now()-c.statement.At > int64(24*time.Hour) || !bytes.Equal(c.stated.State, v.baseState().State()) {
			f.doubt(v.id)
		}
	}
}

// Revoked says that the silo has a new bulletin.
func (f *Friends) Revoked() { f.desk.revoked = true }

// outdate has a statement of a variable asked for, if it is shared.
func (f *Friends) outdate(id wire.ID) {
	if f.desk.link == nil || f.desk.closed != nil {
		return
	}
	if !f.follows(f.m.variables[id]) {
		f.unsifted = f.unsifted || f.commons[id] != nil // or the cut would wait for a statement that nobody asks for
		return
	}
	c := f.common(id)
	if !c.outdated && !c.asking {
		c.since = f.ticks
	}
	if !c.outdated {
		c.outdated, f.desk.outdated = true, append(f.desk.outdated, c)
	}
}

// doubt is outdate for a variable whose log may have observed a friend's change that the device has given up. Its author may have
// handed that in, so such a change waits for the statement.
func (f *Friends) doubt(id wire.ID) {
	f.outdate(id)
	if c := f.commons[id]; c != nil {
		if c.doubts = 1; c.asking {
			c.doubts++
		}
	}
}

// awaitsNames says whether a change of a log has observed dots of a friend, whose names in the ledger are yet to come.
func (f *Friends) awaitsNames(one member) bool {
	v, c := f.m.variables[one.Variable], f.commons[one.Variable]
	switch {
	case one.entry.left || c == nil:
		return false
	case c.doubts > 0 && f.expectsStatement(c) && !v.dormant && slices.ContainsFunc(v.observed(one.Op, false), isAlias):
		return true
	}
	return c.tied && f.observesFriend(one) && !f.namesCome(c, one)
}

func (f *Friends) heard(message Message) {
	for _, d := range message.Deltas {
		f.outdate(d.Variable)
	}
	if h := message.Handed; h != nil {
		f.desk.loaded = true
		for _, a := range h.Sequences {
			if a.Stop != commit.CauseLater {
				f.outdate(a.Variable)
			}
		}
	}
	if message.Fetched != nil {
		for _, v := range f.m.silo.fetches[message.Fetched.Number] {
			if f.commons[v.id].lineage() == nil {
				f.outdate(v.id)
			}
		}
	}
}

func (f *Friends) holdsBase(v *variable) bool {
	c := f.commons[v.id]
	return c != nil && (c.next != nil || (c.outdated || c.asking) && !c.lapsed)
}

func (f *Friends) expectsStatement(c *common) bool {
	return (c.outdated || c.asking) && c.unfit == "" && f.desk.closed == nil
}

// lapse lets a base move without statements, until one comes.
func (f *Friends) lapse(c *common) {
	if v := f.m.variables[c.id]; !c.lapsed && f.commons[c.id] == c && v != nil {
		c.lapsed = true
		f.m.settle(v)
	}
}

func (f *Friends) holdsUp(e *entry) bool {
	p := f.wrapping[e]
	if p == nil {
		return false
	}
	waits := slices.ContainsFunc(p.members, f.awaitsNames) || slices.ContainsFunc(p.members, f.awaitsReturned)
	for i := 0; e.Grouped() && f.m.ofFriends > 0 && !waits && f.parcels[i] != p; i++ {
		waits = f.parcels[i].ofFriend() && !f.parcels[i].counted
	}
	if _, known := f.desk.blocked[e]; waits && !known {
		f.desk.blocked[e] = f.ticks
	}
	return waits
}

func (f *Friends) tickDesk() {
	d := &f.desk
	if d.link == nil {
		return
	}
	waiting := d.outdated
	if a := d.asks[forStatements]; a != nil {
		waiting = slices.Concat(waiting, a.commons)
	}
	for _, c := range waiting {
		if v := f.m.variables[c.id]; v != nil && !f.m.current(v) {
			c.since = f.ticks // it waits for its fetch
		} else if waited := f.ticks - c.since; waited > patienceTicks || waited > lapseTicks && len(c.layer) == 0 {
			f.lapse(c)
		}
	}
	f.hurryCut(waiting)
	d.loaded = true
	if len(d.blocked) == 0 {
		return
	}
	maps.DeleteFunc(d.blocked, func(e *entry, _ int) bool { return e.done || !f.holdsUp(e) })
	for _, p := range f.parcels { // parked, they no longer hold up the changes of other variables
		if since, is := d.blocked[p.members[0].entry]; is && f.ticks-since >= stallTicks {
			f.m.postpone(f.m.variables[p.members[0].Variable], "it follows a friend's change, which the silos do not have yet")
		}
	}
}

// ask sends the requests that are due.
func (f *Friends) ask() {
	d := &f.desk
	if d.link == nil {
		return
	}
	for e, next := range [errands]func() *Ask{f.askGrants, f.askStatements, f.askToApply} {
		if d.asks[e] != nil || f.ticks < d.pauses[e] {
			continue
		}
		if a := next(); a != nil {
			a.errand, a.tick, d.asks[e], f.out.Asks = errand(e), f.ticks, a, append(f.out.Asks, a)
		}
	}
}

// Answered takes the answer to a request, or why there is none.
func (f *Friends) Answered(a *Ask, answer friend.Answer, err error) {
	d, r := &f.desk, &a.Request
	if d.asks[a.errand] != a || d.link != f.m.silo {
		return
	}
	parts := len(r.Scopes) + len(r.Wants) + len(r.Parcels)
	if err == nil && len(answer.Results) != parts {
		err = errors.New("the silo has answered something else than it was asked")
	}
	if d.asks[a.errand], d.why, f.m.out.Moved = nil, "", true; err != nil {
		d.why, d.pauses[a.errand], answer = wire.WithoutFate(err.Error()), f.ticks+retryTicks, friend.Answer{Results: make([]friend.Result, parts)}
	}
	if errors.Is(err, wire.ErrUnsupported) || errors.Is(err, wire.ErrDenied) {
		f.closeDesk(err)
		for i := range answer.Results {
			answer.Results[i].Outcome = friend.Later
		}
	}
	switch a.errand {
	case forGrants:
		f.takeGrants(r, &answer)
	case forStatements:
		f.takeStatements(a, answer.Results)
	default:
		f.takeVerdicts(a, answer.Results)
	}
}

// closeDesk lets the device work with a silo that serves no friends. It keeps its grants: the next silo may be another.
func (f *Friends) closeDesk(why error) {
	d := &f.desk
	if d.closed, d.why, d.outdated = why, "", nil; errors.Is(why, wire.ErrUnsupported) {
		d.closed = ErrNoFriends
	}
	for _, c := range f.sorted() {
		f.lapse(c)
	}
	for _, p := range f.parcels {
		p.counted = false // no statement will take it out, so patience must
	}
}

func (f *Friends) askGrants() *Ask {
	d := &f.desk
	if d.closed != nil {
		d.scopes, d.revoked = nil, false
		return nil
	}
	renews := f.m.Now() >= d.renewAt
	if renews {
		d.scopes = nil
		for _, s := range f.identity.Shares {
			d.scopes = append(d.scopes, s.Scope)
		}
	}
	var r friend.Request
	if renews || len(d.scopes) > 0 {
		n := min(len(d.scopes), friend.MaxScopes)
		r.Key, r.Scopes, d.scopes = grant.NewSigner(f.config.Scheme, f.identity.Seed).Public, d.scopes[:n:n], d.scopes[n:]
	} else if !d.revoked || f.ticks < d.quiet {
		return nil
	}
	d.revoked = false
	return &Ask{Request: r}
}

func (f *Friends) takeGrants(r *friend.Request, a *friend.Answer) {
	d, id, now := &f.desk, &f.identity, f.m.Now()
	bulletin, err := grant.DecodeBulletin(grant.Body(a.Bulletin))
	if err != nil || len(a.Authority) == 0 {
		d.renewAt, d.pauses[forGrants] = 0, f.ticks+retryTicks
		return
	}
	if !bytes.Equal(id.Authority, a.Authority) || !f.judge.Bulletin.Follows(bulletin) { // a friend may have brought a later one
		id.Bulletin = a.Bulletin
	}
	// All devices fetch each bulletin. So the longer it is, the less often they do.
	id.Owner, id.Authority, d.quiet = f.m.owner(), a.Authority, f.ticks+len(bulletin.Revocations)
	if own, err := grant.DecodeCertificate(grant.Body(a.Certificate)); err == nil && len(r.Key) > 0 {
		if id.Certificate = a.Certificate; now >= d.renewAt {
			d.renewAt = now + max(min(renewTime, (own.Until-now)/4), int64(time.Second))
		}
	}
	var later []grant.Scope
	for i, scope := range r.Scopes {
		switch at, result := f.share(scope), a.Results[i]; {
		case at < 0:
		case result.Outcome == friend.Done:
			id.Shares[at].Grant, id.Shares[at].Veil = result.Signed, result.Veil
		case result.Outcome == friend.Never:
			id.Shares, f.unsifted = slices.Delete(id.Shares, at, at+1), true
			f.refusals[scope] = fmt.Errorf("%s: %w", result.Reason, wire.ErrDenied)
		case result.Outcome == friend.Later:
			later, d.why, d.pauses[forGrants] = append(later, scope), result.Reason, f.ticks+retryTicks
		default:
			d.scopes = append(d.scopes, scope)
		}
	}
	d.scopes = append(d.scopes, later...) // last, so that a hook which hangs holds up no other
	f.identityChanged()
	f.reviewGrants(now)
}

// reviewGrants asks for the statements that are missing, and again for the grants that the bulletin has ended.
func (f *Friends) reviewGrants(now int64) {
	d := &f.desk
	if f.judge.Revoked(f.certificate) {
		d.renewAt, d.pauses[forGrants] = 0, f.ticks+1
	}
	for _, v := range f.m.sorted() {
		if !f.follows(v) {
			continue
		}
		if c := f.common(v.id); c.statement == nil && !c.asking {
			f.outdate(v.id)
		}
		for i, g := range f.grants {
			if g.Scope.Covers(v.id) && f.judge.Allows(f.grants[i:i+1], v.id, false, now) < 0 && !slices.Contains(d.scopes, g.Scope) {
				d.scopes, d.pauses[forGrants] = append(d.scopes, g.Scope), max(d.pauses[forGrants], f.ticks+1)
			}
		}
	}
}

func (f *Friends) askStatements() *Ask {
	m, d := f.m, &f.desk
	if len(d.outdated) == 0 {
		return nil
	}
	a, size := &Ask{fetches: m.fetches}, 0
	d.outdated = slices.DeleteFunc(d.outdated, func(c *common) bool {
		v := m.variables[c.id]
		if f.commons[c.id] != c || v == nil {
			return true
		}
		// The right to read a new variable may come with a friend's change, or never.
		fetched := m.current(v) || v.dormant && len(c.layer) > 0 && c.layer[0].parcel.counted
		if len(a.commons) == friend.MaxBatch || size > friend.MaxState || !fetched || f.ticks < c.retry {
			return false
		}
		state := m.joinStaged(v, v.base).State()
		sum := f.config.Scheme.Hash(state)
		a.Request.Wants = append(a.Request.Wants, friend.Want{Variable: c.id, Hash: sum[:]})
		a.commons, a.states, size = append(a.commons, c), append(a.states, state), size+len(state)
		c.outdated, c.asking = false, true
		return true
	})
	if len(a.commons) == 0 {
		return nil
	}
	for _, p := range f.parcels {
		if p.counted {
			a.parcels = append(a.parcels, p)
		}
	}
	return a
}

func (f *Friends) takeStatements(a *Ask, results []friend.Result) {
	m := f.m
	for i, c := range a.commons {
		v, result := m.variables[c.id], results[i]
		if f.commons[c.id] != c {
			continue
		}
		if s, err := friend.DecodeStatement(grant.Body(result.Signed)); err == nil && s.Variable == c.id {
			if bytes.Equal(s.Hash, a.Request.Wants[i].Hash) {
				result.State = a.states[i]
			}
			f.outdateTied(s)
			if !f.takeOfSilo(v, &coming{Stated: friend.Stated{Statement: result.Signed, State: result.State}, statement: s}) {
				result, c.retry = friend.Result{Outcome: friend.Again}, f.ticks+1
			} else if f.stated(c, a); v.dormant {
				m.askForNew()
			}
		}
		switch result.Outcome {
		case friend.Done:
		case friend.Never:
			c.unfit, c.lapsed, c.retry, f.desk.unfit[c.id] = result.Reason, true, f.ticks+patienceTicks, c
			f.dropStatement(c)
		case friend.Later:
			c.retry = f.ticks + retryTicks
			fallthrough
		default:
			f.outdate(c.id)
		}
		if c.asking = false; c.outdated && c.next == nil && len(result.Signed) > 0 && a.fetches == m.fetches && m.current(v) {
			v.arrived = false // the statement has all that the fetch has brought, and a busy variable may never settle
		}
		m.settle(v)
	}
}

// stated notes that the silo has answered with a statement. If that lacks a change which was counted before, no later one has it.
func (f *Friends) stated(c *common, a *Ask) {
	c.since, c.lapsed, c.unfit, c.doubts = f.ticks, false, "", max(0, c.doubts-1)
	delete(f.desk.unfit, c.id)
	for _, one := range c.layer {
		if one.parcel.counted && one.Number > c.latest().receipt(one.strand.alias).Count && slices.Contains(a.parcels, one.parcel) {
			f.decline(one.parcel, true)
		}
	}
}
