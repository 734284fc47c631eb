package device

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The type requests (friends_silo.go) gets the certificate, the grants and the bulletin from the silo, and the type exchange
// learns newer bulletins from friends. Both modify identity.stored, and then call exchange.identityChanged, which stores it and
// calls decode to derive the other fields. The other parts of Friends ask identity what the device may share, and under which
// names.

// identity is who the device is among friends, and what it may exchange with them. It contains the device's key, and what a silo
// has signed for the device: a certificate, a grant for each shared scope, and the bulletin, which lists revocations.
type identity struct {
	*env
	dueWork *dueWork

	scheme grant.Scheme
	faults friend.Faults
	stored friend.Identity

	// decode derives these from stored.
	judge       friend.Judge       // verifies what friends send
	credentials *grant.Credentials // nil without a certificate
	certificate grant.Certificate
	grants      []grant.Grant
	signed      [][]byte // the grants in their signed encoding
	damaged     error    // why stored cannot be read

	refusals map[grant.Scope]error     // why a silo has refused to grant a scope
	owner    commit.Owner              // this principal
	aliases  map[crdt.Actor]crdt.Actor // a cache: the alias of each opening of this principal, and the opening of each alias
}

// maxAliases bounds identity.aliases between two sweeps.
const maxAliases = 4096

func (me *identity) load(value []byte) (err error) {
	me.stored, err = friend.DecodeIdentity(value)
	if err == nil && len(me.stored.Seed) != grant.KeySize {
		return errors.New("the device's key has the wrong size")
	}
	return err
}

func (me *identity) store() { me.out.store(identityKey, me.stored.Append(nil)) }

// identify derives owner from the store's principal.
func (me *identity) identify() {
	if owner := friend.OwnerOf(me.scheme, me.meta.principal); owner != me.owner {
		me.owner = owner
		me.dueWork.sweepLater()
		clear(me.aliases)
	}
}

// newKey generates a new key for the device. Of the old identity it keeps only the list of scopes to share.
func (me *identity) newKey() {
	var seed []byte
	for len(seed) < grant.KeySize {
		seed = binary.BigEndian.AppendUint64(seed, me.config.Random())
	}
	me.stored = friend.Identity{Seed: seed, Shares: me.stored.Shares}
}

// dropSigned drops the certificate and the grants.
func (me *identity) dropSigned() {
	me.stored.Certificate = nil
	for i := range me.stored.Shares {
		me.stored.Shares[i].Grant = nil
	}
}

// decode derives the other fields from stored. If any part is damaged, the device has no credentials, because it could not tell
// who is revoked.
func (me *identity) decode() {
	id := &me.stored
	if me.judge.Scheme == nil || !bytes.Equal(me.judge.Authority, id.Authority) {
		me.judge = friend.Judge{Scheme: me.scheme, Faults: me.faults, Authority: id.Authority}
	}

	me.credentials = nil
	me.grants = nil
	me.signed = nil
	me.damaged = me.decodeSigned()
	if me.damaged != nil {
		me.judge.Bulletin = grant.Bulletin{}
		me.grants = nil
		me.signed = nil
	} else if len(id.Certificate) > 0 {
		me.credentials = &grant.Credentials{
			Signer: grant.NewSigner(me.scheme, id.Seed), Authority: id.Authority, Certificate: id.Certificate, Bulletin: me.judge.Bulletin,
		}
	}
}

func (me *identity) decodeSigned() (err error) {
	id := &me.stored
	me.judge.Bulletin, err = grant.DecodeBulletin(grant.Body(id.Bulletin))
	if err != nil {
		return err
	}

	me.certificate, err = grant.DecodeCertificate(grant.Body(id.Certificate))
	if err != nil || len(id.Certificate) == 0 {
		return err
	}
	if me.judge.Bulletin.Serial == 0 {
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

		me.grants, me.signed = append(me.grants, g), append(me.signed, s.Grant)
	}

	return nil
}

// Credentials returns the credentials with which the device authenticates. It returns nil if the device has no certificate, or
// must not connect to anybody.
func (f *Friends) Credentials() *grant.Credentials { return f.identity.validCredentials() }

// validCredentials implements [Friends.Credentials].
func (me *identity) validCredentials() *grant.Credentials {
	if me.meta.ahead { // friends may have started over, and must not get what the cluster has lost
		return nil
	}
	return me.credentials
}

// shareOf returns the index of a scope in stored.Shares, or -1 if the scope is not shared.
func (me *identity) shareOf(s grant.Scope) int {
	return slices.IndexFunc(me.stored.Shares, func(share friend.Share) bool { return share.Scope == s })
}

// addShare records that a scope is to be shared.
func (me *identity) addShare(s grant.Scope) error {
	if len(me.stored.Shares) == friend.MaxScopes {
		return fmt.Errorf("%w: a device may share %d variables and prefixes. Share a prefix in place of its keys", wire.ErrTooLarge, friend.MaxScopes)
	}

	delete(me.refusals, s)
	me.stored.Shares = append(me.stored.Shares, friend.Share{Scope: s})
	me.store()

	return nil
}

// The next six methods change only what is in memory. The caller then calls exchange.identityChanged, which stores it.

func (me *identity) removeShare(index int) {
	me.stored.Shares = slices.Delete(me.stored.Shares, index, index+1)
	me.dueWork.sweepLater()
}

// refuseShare stops sharing a scope that the silo will never grant.
func (me *identity) refuseShare(index int, reason string) {
	me.refusals[me.stored.Shares[index].Scope] = fmt.Errorf("%s: %w", reason, wire.ErrDenied)
	me.removeShare(index)
}

func (me *identity) setGrant(index int, result friend.Result) {
	me.stored.Shares[index].Grant = result.Signed
	me.stored.Shares[index].Veil = result.Veil
}

func (me *identity) setCertificate(signed []byte) { me.stored.Certificate = signed }

// setAuthority copies the cluster's key and the bulletin from an answer of the silo.
func (me *identity) setAuthority(a *friend.Answer, bulletin grant.Bulletin) {
	if !bytes.Equal(me.stored.Authority, a.Authority) || !me.judge.Bulletin.Follows(bulletin) { // a friend may have supplied a later bulletin
		me.stored.Bulletin = a.Bulletin
	}
	me.stored.Owner = me.meta.owner()
	me.stored.Authority = a.Authority
}

// learnBulletin adopts a friend's bulletin if it is genuine and later than the device's, and reports whether it did so.
func (me *identity) learnBulletin(signed []byte) bool {
	if me.validCredentials() == nil || !me.judge.Learn(signed) {
		return false
	}
	me.stored.Bulletin = slices.Clone(signed)
	return true
}

// granted reports whether the device shares a variable and still has a valid grant for it.
func (me *identity) granted(id wire.ID, now int64) bool {
	return me.judge.Allows(me.grants, id, false, now) >= 0
}

// alias returns the name under which friends know one of owner's openings.
func (me *identity) alias(owner commit.Owner, opening crdt.Actor) crdt.Actor {
	if owner != me.owner {
		return friend.Alias(me.scheme, owner, opening)
	}

	alias := me.aliases[opening]
	if alias == 0 {
		alias = friend.Alias(me.scheme, owner, opening)
		me.aliases[opening], me.aliases[alias] = alias, opening
	}

	return alias
}

func (me *identity) trimAliases() {
	if len(me.aliases) > maxAliases {
		clear(me.aliases)
	}
}

// grantsFor returns the device's grants for a hello. Each grant hides the name of its scope behind a hash (friend.Veil), which
// the other side recognises only if it shares that scope or a scope within it. So if the other side has shown a grant for a wider
// range, the device's grant is sent with the name in plain text.
func (me *identity) grantsFor(theirs []grant.Grant) (grants [][]byte) {
	now := me.clock.now()
	ranges := slices.DeleteFunc(slices.Clone(theirs), func(g grant.Grant) bool { return !g.Scope.Prefix })
	for _, s := range me.stored.Shares {
		switch index := me.judge.Allows(ranges, s.Scope.Variable, false, now); {
		case len(s.Grant) == 0: // no silo has granted it yet
		case me.judge.Passes(friend.HelloNames, index >= 0 && ranges[index].Scope != s.Scope):
			grants = append(grants, s.Grant)
		default:
			grants = append(grants, s.Veil.Grant)
		}
	}

	return grants
}

// locator returns the locator of the narrowest shared scope that covers id, or nil if there is none. A locator is a hash of a
// scope that only devices with an overlapping grant recognise: see friend.Veil.
func (me *identity) locator(id wire.ID) (longest []byte) {
	for _, s := range me.stored.Shares {
		if s.Scope.Covers(id) && len(s.Veil.Locator) > len(longest) {
			longest = s.Veil.Locator
		}
	}

	return longest
}

// rangeTest returns a function that reports whether the n-th locator of u, counted from 1, overlaps with a range that the device
// shares. The function caches its answers, because each answer costs one hash per range.
func (me *identity) rangeTest(u *unit) func(locator uint64) bool {
	cache := map[uint64]bool{0: false}
	return func(n uint64) bool {
		if _, ok := cache[n]; !ok && n <= uint64(len(u.Locators)) {
			cache[n] = slices.ContainsFunc(me.stored.Shares, func(s friend.Share) bool { return s.Overlaps(me.scheme, u.Locators[n-1]) })
		}
		return cache[n]
	}
}
