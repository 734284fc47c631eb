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
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Friends are devices of different principals that exchange variables without a silo. They ask a silo for grants (signed rights),
// for signed states of variables (friend.Statement), and to push each other's changes. friend.Notary implements the silo's side
// of that protocol. For each request, serveFriends gives the Notary a friendRequest, through which it reaches the authorization
// hooks, the replicas and the ledger. The methods for pushes are in friends_push.go.
//
// A request has Scopes, Wants and Units. A scope is a variable or a prefix for which the device wants a grant. Wants lists the
// variables whose signed states it asks for. A unit is a friend's signed change or group. A friend.Refusal is final. After any
// other error the device asks again.

// Friends lets devices of different principals exchange variables, and push each other's changes. The zero value works.
type Friends struct {
	// GrantTime is how long after its last contact with a silo a device can still connect to friends. It is also the longest time
	// for which a device that has lost a permission can still use it among offline devices. Default 7 days, and 30 at most.
	GrantTime time.Duration
	// Grant is asked when a device wants to share something that it may read. An error refuses the request. Unless write is true,
	// friends accept no changes from that principal. Like other hooks, it has five seconds, and reads variables at grains.HookOf.
	//
	// Without Grant, a variable is granted if the rules and hooks allow it, and a prefix is refused. A grant for a prefix covers
	// all its keys, including those that rules would hide from the principal: devices cannot ask rules.
	//
	// If Grant has read a variable and then refuses, or allows only reading, the silo asks it once more, with reads that show
	// everything that was committed.
	Grant func(ctx context.Context, s Sharing) (write bool, err error)
}

// Sharing is what a device wants to exchange with friends.
type Sharing struct {
	Principal string
	Variable  wire.ID
	// Prefix means that the request covers all keys that begin with the key of Variable.
	Prefix bool
}

// FriendsConfig is what serving friends requires of a silo.
type FriendsConfig struct {
	Friends
	Cluster string
	Ledger  *commit.Ledger
	Logger  *slog.Logger
	Tally   *friend.Tally // collects metrics and health warnings
	Logins  *logins.Registry
	// Office catches up with the ledger, and returns the cluster's signing key and its revocation list for grants.
	Office func(context.Context) (grant.Signer, grant.Bulletin, error)
	// CatchUp waits until Ledger has reached the leader's current position. Applied waits until Ledger has applied the given
	// position.
	CatchUp func(context.Context) error
	Applied func(ctx context.Context, position uint64) error
	// Lineage describes the ledger's history up to a position, so that devices can detect that the cluster was rolled back.
	Lineage func(position uint64) grant.Lineage
}

// friendsTimeout is the timeout of one request. It is longer than the hooks and ledger entries that a request starts can take.
const friendsTimeout = 25 * time.Second

// serveFriends is the handler of session.ServiceFriends.
func (d *deviceSession) serveFriends(ctx context.Context, b []byte) ([]byte, error) {
	if d.node.Principal == "" {
		return nil, fmt.Errorf("a session without a principal has no friends. Log in: %w", wire.ErrDenied)
	}

	r, err := friend.DecodeRequest(b)
	if err != nil {
		return nil, &wire.DecodeFailure{Err: err}
	}

	// Count the memory of the largest state once, if any signed state is requested.
	release, err := d.node.Session.Hold(min(len(r.Wants), 1) * friend.MaxState)
	if err != nil {
		return nil, err
	}
	defer release()

	d.node.sessionQuota.chargeAndWait(ctx, ticketWork+(len(r.Scopes)+len(r.Wants)+len(r.Units))*signatureWork)
	if len(r.Wants)+len(r.Units) == 0 {
		d.awaitsRevocations.Store(true) // before the revocation list is read, so that the device is notified of the next one
	}

	ctx, cancel := context.WithTimeout(ctx, friendsTimeout)
	defer cancel()

	config := d.holds.config.Friends
	n := friend.Notary{
		Silo:      &friendRequest{deviceSession: d, config: config, ctx: ctx},
		Principal: d.node.Principal,
		GrantTime: cmp.Or(config.GrantTime, 7*24*time.Hour),
	}

	var answer friend.Answer
	n.Authority, n.Bulletin, err = config.Office(ctx)
	if err == nil {
		answer, err = n.Answer(r)
	}

	if err == nil && len(r.Units) > 0 {
		err = config.Ledger.Halted()
		if err != nil { // the replica has stopped applying entries, so its receipts (records of processed changes) may have been missing
			answer = friend.Answer{}
		}
	}

	config.Tally.Count(r, answer, n.Forged)
	if !errors.Is(ctx.Err(), context.Canceled) { // cancellation means that the device has disconnected
		config.Tally.Served(err)
	}

	for i, result := range answer.Results {
		answer.Results[i].Reason = d.node.errors.Text(result.Reason)
	}

	if grouped, _ := d.holds.advanceCut(); grouped != "" && len(r.Wants) > 0 {
		d.sendCut() // the device accepts no signed state that is ahead of its cut, the position up to which it has all groups (holds_cut.go)
	}

	return answer.Append(nil), err
}

// announceRevocations tells each device with friends that there is a new revocation list. It skips a device that has
// not fetched the last one yet.
func (h *Holds) announceRevocations() {
	h.mu.Lock()
	defer h.mu.Unlock()

	for d := range h.deviceSessions {
		if s := d.node.Session; d.awaitsRevocations.Swap(false) {
			go func() { _ = s.Notify(s.Context(), session.ServiceFriends, session.Control, []byte{1}) }() // The goroutine ends with the session.
		}
	}
}

// friendRequest implements friend.Silo for one request of a device. The comments of that interface describe its exported
// methods.
type friendRequest struct {
	*deviceSession
	config          *FriendsConfig
	ctx             context.Context
	acceptedMarkers []byte // the last encoded device.Past that Vet has accepted
}

func (o *friendRequest) Now() int64     { return time.Now().UnixNano() }
func (o *friendRequest) CatchUp() error { return o.config.CatchUp(o.ctx) }

func (o *friendRequest) Lineage(position uint64) grant.Lineage { return o.config.Lineage(position) }

// Grouped returns the kinds of variables that some group has changed, as an encoded device.Kinds.
func (o *friendRequest) Grouped() string {
	kinds, _ := o.holds.advanceCut()
	return string(kinds)
}

// Receipts returns the ledger's receipts, its records of the devices' processed changes, for the variable that tag, a hash of its
// name, stands for. It charges the work to the principal's quota.
func (o *friendRequest) Receipts(tag commit.Tag) []commit.Owned {
	all := o.config.Ledger.Receipts(tag)
	o.node.sessionQuota.chargeValidation(len(all))
	return all
}

// Tap collects the deltas that the ledger produces for the given variables, until the returned function is called. Joined with a
// state that was read in between, they give exactly the state that the receipts describe.
func (o *friendRequest) Tap(ids []wire.ID, maxBytes int) (uint64, func() commit.Tapped) {
	after, end := o.config.Ledger.Tap(ids, maxBytes)
	return after, func() commit.Tapped {
		tapped := end()
		for _, variable := range tapped.Variables {
			o.node.sessionQuota.chargeValidation(len(variable.Receipts) + len(variable.Ties.All))
		}
		return tapped
	}
}

// asFinal turns a final refusal into a friend.Refusal, so that the device does not ask again. Other errors stay as they are.
func asFinal(err error) error {
	if isRefusal(err) {
		return friend.Refusal{Why: errors.New(reasonOf(err))}
	}
	return err
}

// checkShareable returns an error for invalid ids, unknown kinds, and the built-in variables in which processes record what they
// have written.
func (o *friendRequest) checkShareable(id wire.ID) error {
	if id.Kind() == record.Name || variablehost.CheckID(id) != nil {
		return fmt.Errorf("no device shares %.100v: %w", id, wire.ErrDenied)
	}
	if o.holds.config.Kinds[id.Kind()].Variable() == nil {
		return o.holds.unknownKind(id.Kind())
	}

	return nil
}

func (o *friendRequest) Rights(s grant.Scope) (bool, error) {
	ctx, cancel := context.WithTimeout(o.ctx, hookTimeout)
	defer cancel()

	write, err := o.rights(ctx, s)
	if ctx.Err() != nil && o.ctx.Err() == nil {
		o.config.Tally.Undecided(s)
	}

	return write, asFinal(undecidedIfTimedOut(ctx, err))
}

// rights reports whether the device may share a scope, and whether it may also write it. It asks AuthorizeRead, then
// Friends.Grant if that is set, and then, for a single variable, Authorize.
func (o *friendRequest) rights(ctx context.Context, s grant.Scope) (write bool, err error) {
	if err := o.checkShareable(s.Variable); err != nil {
		return false, err
	}
	if err := o.node.MayRead(ctx, wire.Reading{Variable: s.Variable, Keys: s.Prefix}); err != nil {
		return false, err
	}

	if hook := o.config.Grant; hook != nil {
		write, err = hook(o.node.hookContext(ctx, s.Variable), Sharing{o.node.Principal, s.Variable, s.Prefix})
		if err != nil || !write || s.Prefix {
			return write, wire.Denied(s.Variable, err)
		}
	} else if s.Prefix {
		return false, fmt.Errorf("the silos grant no prefix. Set Friends.Grant: %w", wire.ErrDenied)
	}

	switch result := o.authorizeChange(ctx, s.Variable, nil); {
	case result.decision == nil || result.perChange: // a hook that looks at changes authorizes each change when it is pushed
		return true, nil
	case isRefusal(result.decision):
		return false, nil
	default:
		return false, result.decision
	}
}

// State returns a variable that the device may read, as of a position of the ledger or later. It also returns the encoded
// history markers (device.Mark) of that state, by which a device detects a rollback: first the ledger's, then those of the silos
// whose replicas supplied the state.
func (o *friendRequest) State(id wire.ID, position uint64) (state, encodedMarkers []byte, err error) {
	ctx, cancel := context.WithTimeout(o.ctx, hookTimeout)
	defer cancel()

	h := o.holds
	h.mu.Lock()
	allowed := o.allowed(id)
	h.mu.Unlock()

	err = o.checkShareable(id)
	if err == nil && !allowed {
		err = o.mayRead(ctx, id)
	}

	if err != nil {
		return nil, nil, asFinal(err)
	}

	defer func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		// Reading subscribes the silo to the variable's changes. Unsubscribe, unless a device holds the variable.
		h.dropUnheld(id)
	}()

	grouped, _ := h.advanceCut()
	state, err = o.readState(requireCommits(ctx, grouped), variablehost.Comparison{Variable: id, After: position})
	if err != nil {
		return nil, nil, err
	}

	sources, err := h.interests.Progress(ctx, slices.Values([]wire.ID{id}))
	markers := device.Past{Marks: []device.Mark{h.config.Mark(0)}}
	for _, p := range sources {
		markers.Marks = append(markers.Marks, MarkOf(p))
	}

	return state, markers.Append(nil), err
}

// Advance joins deltas that the ledger has just produced into a result of State, and renews the ledger's history marker.
func (o *friendRequest) Advance(id wire.ID, state, encodedMarkers []byte, deltas [][]byte) (newState, newMarkers []byte, err error) {
	markers, err := device.DecodePast(encodedMarkers)
	if err != nil {
		return nil, nil, err
	}

	markers.Marks[0] = o.holds.config.Mark(0)
	state, err = o.joinChunks(id, append([][]byte{state}, deltas...))
	return state, markers.Append(nil), err
}

// readState reads the full state of a variable at the replica whose changes the device receives. Interests.Lacks returns what a
// given copy lacks, which is everything here.
func (o *friendRequest) readState(ctx context.Context, c variablehost.Comparison) ([]byte, error) {
	h := o.holds
	chunks, err := h.interests.Lacks(ctx, c)

	// A large variable needs a token from the principal's semaphore and one from the silo's. Acquire both and ask again.
	c.Large = errors.Is(err, variablehost.ErrLarge)
	if c.Large {
		defer o.node.sessionQuota.acquireLargeSemaphore(ctx)()

		select {
		case h.largeSemaphore <- struct{}{}:
			defer func() { <-h.largeSemaphore }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}

		chunks, err = h.interests.Lacks(ctx, c)
	}

	if err != nil {
		return nil, err
	}

	size := 0
	for _, chunk := range chunks {
		size += len(chunk)
	}

	o.node.sessionQuota.chargeAndWait(ctx, size)
	if size > 2*friend.MaxState { // the chunks are larger in total than the joined state
		return nil, friend.TooLarge(size)
	}

	return o.joinChunks(c.Variable, chunks)
}

// joinChunks joins the chunks in which a replica has sent a state, and any further deltas, into one state. It returns nil if that
// state is empty.
func (o *friendRequest) joinChunks(id wire.ID, chunks [][]byte) ([]byte, error) {
	state := o.holds.config.Kinds[id.Kind()].Variable().Lattice.New()
	for _, chunk := range chunks {
		if len(chunk) == 0 {
			continue
		}
		if _, err := state.Join(chunk); err != nil {
			return nil, err
		}
	}

	if state.Hash() == 0 {
		return nil, nil
	}

	return state.State(), nil
}
