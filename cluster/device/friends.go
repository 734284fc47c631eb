package device

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// FriendsConfig is what Friends needs. The machine's Config.Random makes the device's key, so nobody must be able to guess it.
type FriendsConfig struct {
	Scheme grant.Scheme
	// MaxBytes bounds the changes of friends that the device keeps. One principal gets a quarter.
	MaxBytes int

	faults friend.Faults
}

// Friends is the part of a Machine that exchanges shared variables with devices of other principals, and trusts none of them.
//
//   - A friend's change is in no log. It is shown in a layer over its variable, under an alias. So it keeps no base from moving,
//     and cannot be taken for a change of this device.
//   - The base of a shared variable moves by statements, which a silo has signed. A statement has the receipts of all changes
//     that its state contains. So each change shows once, whichever way it and the state have come.
//   - The device keeps a friend's change only while it has all that the change needs.
//
// Call Start after that of the machine. After each other method of either, call the machine's Take, and then this one's.
type Friends struct {
	m      *Machine
	config FriendsConfig

	identity    friend.Identity
	credentials *grant.Credentials // nil without a certificate
	judge       friend.Judge
	grants      []grant.Grant // its own, and as they were signed
	signed      [][]byte
	damaged     error // why the identity cannot be read
	certificate grant.Certificate
	refusals    map[grant.Scope]error
	owner       commit.Owner
	aliases     map[crdt.Actor]crdt.Actor // of this principal's openings, and back

	commons  map[wire.ID]*common
	tagged   map[commit.Tag]*common
	removing []wire.ID // see reviewLater
	// restOfSet is the function of that name. The simulator wraps it, as it wraps all encodings.
	restOfSet func(base wire.Object, ended []byte, onlyRemoves bool) (op []byte, more bool)
	shelf

	links      []*friendLink
	spentUntil map[string]int64 // by principal; see Pause
	backlogs   map[*peer]*backlog
	readAt     uint64 // the progress at which those were last read
	desk       desk
	ticks      int // of the machine, at the last step

	started bool
	out     FriendEffects
}

// FriendEffects are what the host of Friends has to do.
type FriendEffects struct {
	Sends []FriendSend
	// Asks go to the silo of the present session. The host gives each to Answered, also if it fails.
	Asks []*Ask
	// Ended are links whose certificate has ended. The host closes them.
	Ended []PeerID
}

// FriendSend is a message to be sent.
type FriendSend struct {
	To      PeerID
	Message friend.Message
}

// The keys of its records go on with one of these after friendsPrefix. The messages are those of package friend.
const (
	identityKey    = "fi" // Identity
	carriedPrefix  = 'p'  // and a place: Carried
	removalPrefix  = 'r'  // and a place: a storedBatch of this package
	statementsFrom = "fs" // and a name: Stated
)

// NewFriends gives friends to a machine that has loaded nothing.
func NewFriends(m *Machine, c FriendsConfig) *Friends {
	f := &Friends{
		m: m, config: c, refusals: map[grant.Scope]error{}, aliases: map[crdt.Actor]crdt.Actor{},
		commons: map[wire.ID]*common{}, tagged: map[commit.Tag]*common{}, shelf: newShelf(),
		spentUntil: map[string]int64{}, backlogs: map[*peer]*backlog{}, restOfSet: restOfSet,
	}
	m.friends = f
	return f
}

func (f *Friends) load(key string, value []byte) (err error) {
	switch {
	case key == identityKey:
		if f.identity, err = friend.DecodeIdentity(value); err == nil && len(f.identity.Seed) != grant.KeySize {
			return errors.New("the device's key has the wrong size")
		}
		return err
	case len(key) == 10 && key[1] == carriedPrefix:
		return f.loadParcel(binary.BigEndian.Uint64([]byte(key[2:])), value)
	case len(key) == 10 && key[1] == removalPrefix:
		return f.loadRemoval(binary.BigEndian.Uint64([]byte(key[2:])), value)
	case len(key) > 2 && key[:2] == statementsFrom:
		return f.loadStatement(value)
	}
	return nil
}

// Start puts together what was loaded.
func (f *Friends) Start() {
	f.started = true
	f.identify()
	if len(f.identity.Seed) == 0 || f.identity.Owner != f.m.owner() { // an earlier release may have started over
		f.startedOver()
	}
	f.believe()
	for _, c := range f.sorted() {
		if v := f.m.variables[c.id]; v == nil || !v.complete || len(c.stated.State) > 0 && !v.baseState().Covers(c.stated.State) {
			f.dropStatement(c)
		}
	}
	var entries []*entry
	for _, v := range f.m.variables {
		entries = append(entries, v.log...)
	}
	sort.Slice(entries, func(i, j int) bool { return entries[i].turn < entries[j].turn })
	for _, e := range entries {
		f.logged(f.m.variables[e.Variable], e)
	}
	sort.SliceStable(f.parcels, func(i, j int) bool { return f.parcels[i].place < f.parcels[j].place })
	for i, p := range f.parcels {
		p.order = uint64(i + 1)
	}
	f.orders = uint64(len(f.parcels))
	f.sift()
}

// identify notes whose device this is.
func (f *Friends) identify() {
	if owner := friend.OwnerOf(f.config.Scheme, f.m.meta.principal); owner != f.owner {
		f.owner, f.unsifted = owner, true
		clear(f.aliases)
	}
}

// startedOver keeps only which scopes are to be shared. The changes of friends are still with their authors.
func (f *Friends) startedOver() {
	var seed []byte
	for len(seed) < grant.KeySize {
		seed = binary.BigEndian.AppendUint64(seed, f.m.config.Random())
	}
	f.identity = friend.Identity{Seed: seed, Shares: f.identity.Shares}
	for _, c := range f.sorted() {
		f.dropStatement(c)
		f.dropRemovals(c)
	}
	f.giveUp(func(*parcel) bool { return true })
	f.Forget()
}

// Forget drops the certificate and the grants, because a silo has refused the login.
func (f *Friends) Forget() {
	f.identity.Certificate = nil
	for i := range f.identity.Shares {
		f.identity.Shares[i].Grant = nil
	}
	f.identityChanged()
}

// believe reads the identity. If a part is damaged, the device has no credentials: it could not tell who is revoked.
func (f *Friends) believe() {
	id := &f.identity
	if f.judge.Scheme == nil || !bytes.Equal(f.judge.Authority, id.Authority) {
		f.judge = friend.Judge{Scheme: f.config.Scheme, Faults: f.config.faults, Authority: id.Authority}
	}
	f.credentials, f.grants, f.signed = nil, nil, nil
	if f.damaged = f.readIdentity(); f.damaged != nil {
		f.judge.Bulletin, f.grants, f.signed = grant.Bulletin{}, nil, nil
	} else if len(id.Certificate) > 0 {
		f.credentials = &grant.Credentials{
			Signer: grant.NewSigner(f.config.Scheme, id.Seed), Authority: id.Authority, Certificate: id.Certificate, Bulletin: f.judge.Bulletin,
		}
	}
}

func (f *Friends) readIdentity() (err error) {
	id := &f.identity
	if f.judge.Bulletin, err = grant.DecodeBulletin(grant.Body(id.Bulletin)); err != nil {
		return err
	}
	if f.certificate, err = grant.DecodeCertificate(grant.Body(id.Certificate)); err != nil || len(id.Certificate) == 0 {
		return err
	}
	if f.judge.Bulletin.Serial == 0 {
		return errors.New("the list of revocations is missing")
	}
	for _, s := range id.Shares {
		if len(s.Grant) == 0 {
			continue
		}
		g, err := grant.DecodeGrant(grant.Body(s.Grant))
		if err != nil {
			return err
		}
		f.grants, f.signed = append(f.grants, g), append(f.signed, s.Grant)
	}
	return nil
}

// identityChanged stores the identity, draws the conclusions, and tells all who are connected.
func (f *Friends) identityChanged() {
	f.m.store(identityKey, f.identity.Append(nil))
	f.believe()
	f.giveUp(func(p *parcel) bool { return !p.counted && f.judge.Revoked(p.Author) })
	f.unsign()
	f.endLinks()
	for _, l := range f.links {
		f.readHello(l)
		f.greet(l)
		f.answerHello(l)
	}
	f.m.out.Moved = true
}

// Credentials returns what the device proves itself with; nil if it has no certificate, or must not meet anybody.
func (f *Friends) Credentials() *grant.Credentials {
	if f.m.meta.ahead { // friends may have started over, and must not get what the cluster has lost
		return nil
	}
	return f.credentials
}

func (f *Friends) share(s grant.Scope) int {
	return slices.IndexFunc(f.identity.Shares, func(one friend.Share) bool { return one.Scope == s })
}

// Share has the device exchange what it holds of a scope, from when a silo has granted that.
func (f *Friends) Share(s grant.Scope) error {
	if f.share(s) >= 0 {
		return nil
	}
	if len(f.identity.Shares) == friend.MaxScopes {
		return fmt.Errorf("%w: a device may share %d variables and prefixes. Share a prefix in place of its keys", wire.ErrTooLarge, friend.MaxScopes)
	}
	delete(f.refusals, s)
	f.identity.Shares = append(f.identity.Shares, friend.Share{Scope: s})
	f.m.store(identityKey, f.identity.Append(nil))
	f.desk.scopes = append(f.desk.scopes, s)
	return nil
}

// Unshare ends that. The changes of friends that the device has are still shown and handed in.
func (f *Friends) Unshare(s grant.Scope) {
	if i := f.share(s); i >= 0 {
		f.identity.Shares = slices.Delete(f.identity.Shares, i, i+1)
		f.identityChanged()
		f.unsifted = true
	}
}

// ErrNoFriends says that the silo serves no friends.
var ErrNoFriends = fmt.Errorf("the silo serves no friends. Set silo.Config.Friends, on silos of this release: %w", wire.ErrUnsupported)

// Shares says whether the device could exchange a scope if it lost its silo now. With an error, waiting does not help.
func (f *Friends) Shares(s grant.Scope) (bool, error) {
	if f.share(s) < 0 {
		if err := f.refusals[s]; err != nil {
			return false, err
		}
		return false, errors.New("it was unshared meanwhile")
	}
	ready := slices.ContainsFunc(f.grants, func(g grant.Grant) bool { return g.Scope == s && f.m.Now() < g.Until })
	for id, v := range f.m.variables {
		if !ready || !s.Covers(id) || !v.complete {
			continue
		}
		c := f.common(id)
		if c.unfit != "" && !s.Prefix {
			return false, errors.New(c.unfit)
		}
		ready = c.unfit != "" || c.statement != nil && !c.loose || (f.m.silo == nil || v.dormant) && isEmpty(v)
	}
	if !ready && f.desk.closed != nil {
		return false, f.desk.closed
	}
	return ready, nil
}

// Why says why something that is shared is not exchanged, or not handed in; "" if nothing is known to be wrong.
func (f *Friends) Why() string {
	if f.damaged != nil {
		return fmt.Sprintf("the device meets no friends until it has reached a silo, because its grants or revocations are damaged: %v", f.damaged)
	}
	if f.desk.closed != nil && len(f.identity.Shares) > 0 {
		return f.desk.closed.Error()
	}
	var first *common
	for _, c := range f.desk.unfit {
		if c.unfit != "" && f.commons[c.id] == c && (first == nil || compareIDs(c.id, first.id) < 0) {
			first = c
		}
	}
	if first != nil {
		return fmt.Sprintf("variable %.300v is not shared: %s", first.id, first.unfit)
	}
	return cmp.Or(f.desk.why, f.whyIgnored(), f.whyTorn())
}

// Take returns what is to be done since it was called last.
func (f *Friends) Take() FriendEffects {
	out := f.out
	f.out = FriendEffects{}
	return out
}

func (f *Friends) step() {
	if !f.started {
		return
	}
	if f.desk.link != f.m.silo {
		f.changeDesk()
	}
	if len(f.backlogs) > 0 && (f.ticks != f.m.ticks || f.readAt != f.progress) {
		f.readAt = f.progress
		f.readBacklogs()
	}
	if f.ticks != f.m.ticks {
		f.ticks = f.m.ticks
		f.tickLinks()
		f.tickDesk()
		f.unsifted = f.unsifted || len(f.wrapping) > f.m.pending // some have left their logs
	}
	if f.bytes[f.owner] > 0 {
		f.giveUp(f.refusedHere)
	}
	if f.unsifted {
		f.sift()
	}
	f.reviewRemovals()
	f.ask()
	for _, l := range f.links {
		f.offer(l)
	}
}

func (f *Friends) idle() bool { return len(f.links) == 0 && f.desk.idle(len(f.parcels)) }
