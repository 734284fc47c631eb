package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Friends are devices of different principals that exchange variables without a silo. They ask a silo for grants (signed
// rights), for statements (signed states), and to hand in each other's changes. friend.Notary has that protocol. For each
// request, serveFriends gives the Notary a friendRequest, through which it reaches the hooks, the replicas and the ledger.
// The methods for hand-ins are in friends_handin.go.
//
// A request has Scopes, Wants and Units. A scope is a variable or a prefix for which the device wants a grant. A want is a
// variable of which it wants a statement. A unit is a friend's signed change or group. A friend.Refusal is final. After any other
// error the device asks again.

// Friends lets devices of different principals exchange variables, and hand in each other's changes. The zero value works.
type Friends struct {
	// GrantTime is for how long after its last contact with a silo a device can meet friends. It is also the longest time for
	// which one that has lost a right can still use it among devices that are offline. Default 7 days, and 30 at most.
	GrantTime time.Duration
	// Grant is asked when a device wants to share something that it may read. An error refuses that. Unless write is true,
	// friends take no changes of that principal. Like other hooks, it has five seconds, and reads variables at grains.HookOf.
	//
	// Without it, a variable is granted as rules and hooks say, and a prefix is refused. A grant for a prefix covers all its keys,
	// also those that rules would hide from the principal: devices cannot ask rules.
	//
	// If Grant has read a variable and then refuses, or allows only reading, the silo asks it once more, and shows it all that was
	// committed.
	Grant func(ctx context.Context, s Sharing) (write bool, err error)
}

// Sharing is what a device wants to exchange with friends.
type Sharing struct {
	Principal string
	Variable  wire.ID
	// Prefix says that all keys are meant which begin with that of Variable.
	Prefix bool
}

// FriendsConfig is what serving friends requires of a silo.
type FriendsConfig struct {
	Friends
	Cluster string
	Ledger  *commit.Ledger
	Logger  *slog.Logger
	Tally   *friend.Tally
	Logins  *logins.Registry
	// Office catches up, and returns the cluster's key and its bulletin.
	Office func(context.Context) (grant.Signer, grant.Bulletin, error)
	// CatchUp waits until Ledger is as the leader's is now, and Applied until it has a position.
	CatchUp func(context.Context) error
	Applied func(ctx context.Context, position uint64) error
	Lineage func(position uint64) grant.Lineage
}

// friendsTime bounds one request. It is more than the hooks and entries take that a request begins.
const friendsTime = 25 * time.Second

// serveFriends is the handler of session.ServiceFriends.
func (d *holder) serveFriends(ctx context.Context, b []byte) ([]byte, error) {
	if d.guest.Principal == "" {
		return nil, fmt.Errorf("a session without a principal has no friends. Log in: %w", wire.ErrDenied)
	}

	r, err := friend.DecodeRequest(b)
	if err != nil {
		return nil, &wire.DecodeFailure{Err: err}
	}

	// Count the memory of the largest state once, if any statement is wanted.
	release, err := d.guest.Session.Hold(min(len(r.Wants), 1) * friend.MaxState)
	if err != nil {
		return nil, err
	}
	defer release()

	d.guest.sessionQuota.worked(ctx, ticketWork+(len(r.Scopes)+len(r.Wants)+len(r.Units))*signatureWork)
	if len(r.Wants)+len(r.Units) == 0 {
		d.awaitsBulletin.Store(true) // before the bulletin is read, so that the device hears of the next
	}

	ctx, cancel := context.WithTimeout(ctx, friendsTime)
	defer cancel()

	config := d.holds.config.Friends
	n := friend.Notary{
		Silo:      &friendRequest{holder: d, config: config, ctx: ctx},
		Principal: d.guest.Principal,
		GrantTime: cmp.Or(config.GrantTime, 7*24*time.Hour),
	}

	var answer friend.Answer
	n.Authority, n.Bulletin, err = config.Office(ctx)
	if err == nil {
		answer, err = n.Answer(r)
	}

	if err == nil && len(r.Units) > 0 {
		err = config.Ledger.Halted()
		if err != nil { // receipts may have been missing
			answer = friend.Answer{}
		}
	}

	config.Tally.Count(r, answer, n.Forged)
	if !errors.Is(ctx.Err(), context.Canceled) { // that is a device which has left
		config.Tally.Served(err)
	}

	for i, result := range answer.Results {
		answer.Results[i].Reason = d.guest.errors.Text(result.Reason)
	}

	if grouped, _ := d.holds.cutNow(); grouped != "" && len(r.Wants) > 0 {
		d.sendCut() // the device takes no statement that is ahead of its cut
	}

	return answer.Append(nil), err
}

// announceBulletin tells each device with friends that there is a new bulletin of revocations. It skips a device that has
// not fetched the last one yet.
func (h *Holds) announceBulletin() {
	h.mu.Lock()
	defer h.mu.Unlock()

	for d := range h.holders {
		if s := d.guest.Session; d.awaitsBulletin.Swap(false) {
			go func() { _ = s.Notify(s.Context(), session.ServiceFriends, session.Control, []byte{1}) }() // It ends with the session.
		}
	}
}

// friendRequest implements friend.Silo for one request of a device. The comments of that interface describe its exported
// methods.
type friendRequest struct {
	*holder
	config *FriendsConfig
	ctx    context.Context
	judged []byte // the last encoded device.Past that Vet has accepted
}

func (o *friendRequest) Now() int64     { return time.Now().UnixNano() }
func (o *friendRequest) CatchUp() error { return o.config.CatchUp(o.ctx) }

func (o *friendRequest) Lineage(position uint64) grant.Lineage { return o.config.Lineage(position) }

// Grouped returns the grouped kinds.
func (o *friendRequest) Grouped() string {
	kinds, _ := o.holds.cutNow()
	return string(kinds)
}

// Receipts returns the ledger's receipts for a tag, and charges the work.
func (o *friendRequest) Receipts(tag commit.Tag) []commit.Owned {
	all := o.config.Ledger.Receipts(tag)
	o.guest.sessionQuota.compared(len(all))
	return all
}

// Tap collects the deltas that the ledger makes of some variables, until the returned function is called. Joined with a
// state that was read in between, they give exactly the state that the receipts describe.
func (o *friendRequest) Tap(ids []wire.ID, room int) (uint64, func() commit.Tapped) {
	after, end := o.config.Ledger.Tap(ids, room)
	return after, func() commit.Tapped {
		tapped := end()
		for _, trace := range tapped.Variables {
			o.guest.sessionQuota.compared(len(trace.Receipts) + len(trace.Ties.All))
		}
		return tapped
	}
}

// asFinal turns a final refusal into a friend.Refusal, so that the device does not ask again. Other errors stay as they are.
func asFinal(err error) error {
	if refuses(err) {
		return friend.Refusal{Why: errors.New(reasonOf(err))}
	}
	return err
}

// shareable refuses invalid ids, unknown kinds, and the built-in variables in which processes record what they have written.
func (o *friendRequest) shareable(id wire.ID) error {
	if id.Kind() == record.Name || variables.CheckID(id) != nil {
		return fmt.Errorf("no device shares %.100v: %w", id, wire.ErrDenied)
	}
	if o.holds.config.Kinds[id.Kind()].Variable() == nil {
		return o.holds.unknownKind(id.Kind())
	}

	return nil
}

func (o *friendRequest) Rights(s grant.Scope) (bool, error) {
	ctx, cancel := context.WithTimeout(o.ctx, hookTime)
	defer cancel()

	write, err := o.rights(ctx, s)
	if ctx.Err() != nil && o.ctx.Err() == nil {
		o.config.Tally.Undecided(s)
	}

	return write, asFinal(undecided(ctx, err))
}

// rights says whether the device may share a scope, and whether it may also write it. It asks AuthorizeRead, then
// Friends.Grant if that is set, and then, for a single variable, Authorize.
func (o *friendRequest) rights(ctx context.Context, s grant.Scope) (write bool, err error) {
	if err := o.shareable(s.Variable); err != nil {
		return false, err
	}
	if err := o.guest.MayRead(ctx, wire.Reading{Variable: s.Variable, Keys: s.Prefix}); err != nil {
		return false, err
	}

	if hook := o.config.Grant; hook != nil {
		write, err = hook(o.guest.asking(ctx, s.Variable), Sharing{o.guest.Principal, s.Variable, s.Prefix})
		if err != nil || !write || s.Prefix {
			return write, wire.Denied(s.Variable, err)
		}
	} else if s.Prefix {
		return false, fmt.Errorf("the silos grant no prefix. Set Friends.Grant: %w", wire.ErrDenied)
	}

	switch f := o.ask(ctx, s.Variable, nil); {
	case f.verdict == nil || f.perChange: // a hook that looks at changes judges each when it is handed in
		return true, nil
	case refuses(f.verdict):
		return false, nil
	default:
		return false, f.verdict
	}
}

// State returns a variable that the device may read, as of a position of the ledger or later. Past is the encoded marks of
// that state: first the ledger's, then those of the silos that it came from.
func (o *friendRequest) State(id wire.ID, position uint64) (state, past []byte, err error) {
	ctx, cancel := context.WithTimeout(o.ctx, hookTime)
	defer cancel()

	h := o.holds
	h.mu.Lock()
	allowed := o.allowed(id)
	h.mu.Unlock()

	err = o.shareable(id)
	if err == nil && !allowed {
		err = o.mayRead(ctx, id)
	}

	if err != nil {
		return nil, nil, asFinal(err)
	}

	defer func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		// Reading begins an interest in the variable. End it, unless a device holds the variable.
		h.dropUnheld(id)
	}()

	state, err = o.whole(ctx, variables.Comparison{Variable: id, After: position})
	if err != nil {
		return nil, nil, err
	}

	sources, err := h.interests.Progress(ctx, slices.Values([]wire.ID{id}))
	marks := device.Past{Marks: []device.Mark{h.config.Mark(0)}}
	for _, p := range sources {
		marks.Marks = append(marks.Marks, MarkOf(p))
	}

	return state, marks.Append(nil), err
}

// Advance joins deltas that the ledger has just made into a result of State, and renews the ledger's mark.
func (o *friendRequest) Advance(id wire.ID, state, past []byte, deltas [][]byte) (newState, newPast []byte, err error) {
	marks, err := device.DecodePast(past)
	if err != nil {
		return nil, nil, err
	}

	marks.Marks[0] = o.holds.config.Mark(0)
	state, err = o.joined(id, append([][]byte{state}, deltas...))
	return state, marks.Append(nil), err
}

// whole reads a variable at the replica whose changes the device gets.
func (o *friendRequest) whole(ctx context.Context, c variables.Comparison) ([]byte, error) {
	h := o.holds
	pieces, err := h.interests.Lacks(ctx, c)

	// A large variable needs a token of the principal and one of the silo. Then ask again.
	c.Large = errors.Is(err, variables.ErrLarge)
	if c.Large {
		defer o.guest.sessionQuota.large(ctx)()

		select {
		case h.large <- struct{}{}:
			defer func() { <-h.large }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}

		pieces, err = h.interests.Lacks(ctx, c)
	}

	if err != nil {
		return nil, err
	}

	size := 0
	for _, piece := range pieces {
		size += len(piece)
	}

	o.guest.sessionQuota.worked(ctx, size)
	if size > 2*friend.MaxState { // pieces take more than their sum
		return nil, friend.TooLarge(size)
	}

	return o.joined(c.Variable, pieces)
}

// joined returns the state that some pieces make; nil if it is empty.
func (o *friendRequest) joined(id wire.ID, pieces [][]byte) ([]byte, error) {
	state := o.holds.config.Kinds[id.Kind()].Variable().Lattice.New()
	for _, piece := range pieces {
		if len(piece) == 0 {
			continue
		}
		if _, err := state.Join(piece); err != nil {
			return nil, err
		}
	}

	if state.Hash() == 0 {
		return nil, nil
	}

	return state.State(), nil
}
