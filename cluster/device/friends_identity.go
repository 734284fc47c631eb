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

// The type requests (friends_silo.go) gets the certificate, the grants and the revocation list from the silo, and the type
// exchange learns newer revocation lists from friends. Both modify identity.stored, and then call exchange.identityChanged, which
// stores it and calls decode to derive the other fields. The other components of Friends ask identity what the device may share,
// and under which names.
//
// In packages friend and grant, Bulletin is the revocation list, Authority is the cluster's public key, and Judge verifies signed
// messages. A Veil contains the blinded form of a grant, in which a keyed hash replaces the name of the scope.
//
// See doc.go for the terms that this file uses.

// identity is who the device is among friends, and what it may exchange with them. It contains the device's key, and what a silo
// has signed for the device: a certificate, a grant for each shared scope, and the revocation list.
type identity struct {
	*env
	dueWork *dueWork

	scheme grant.Scheme
	faults friend.Faults
	stored friend.Identity

	// decode derives these from stored.
	verifier    friend.Judge       // verifies what friends send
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

func (ident *identity) load(value []byte) (err error) {
	ident.stored, err = friend.DecodeIdentity(value)
	if err == nil && len(ident.stored.Seed) != grant.KeySize {
		return errors.New("the device's key has the wrong size")
	}
	return err
}

func (ident *identity) store() { ident.out.store(identityKey, ident.stored.Append(nil)) }

// identify derives owner from the store's principal.
func (ident *identity) identify() {
	if owner := friend.OwnerOf(ident.scheme, ident.meta.principal); owner != ident.owner {
		ident.owner = owner
		ident.dueWork.sweepLater()
		clear(ident.aliases)
	}
}

// newKey generates a new key for the device. Of the old identity it keeps only the list of scopes to share.
func (ident *identity) newKey() {
	var seed []byte
	for len(seed) < grant.KeySize {
		seed = binary.BigEndian.AppendUint64(seed, ident.config.Random())
	}
	ident.stored = friend.Identity{Seed: seed, Shares: ident.stored.Shares}
}

// dropSigned drops the certificate and the grants.
func (ident *identity) dropSigned() {
	ident.stored.Certificate = nil
	for i := range ident.stored.Shares {
		ident.stored.Shares[i].Grant = nil
	}
}

// decode derives the other fields from stored. If any part is damaged, the device has no credentials, because it could not tell
// who is revoked.
func (ident *identity) decode() {
	id := &ident.stored
	if ident.verifier.Scheme == nil || !bytes.Equal(ident.verifier.Authority, id.Authority) {
		ident.verifier = friend.Judge{Scheme: ident.scheme, Faults: ident.faults, Authority: id.Authority}
	}

	ident.credentials = nil
	ident.grants = nil
	ident.signed = nil
	ident.damaged = ident.decodeSigned()
	if ident.damaged != nil {
		ident.verifier.Bulletin = grant.Bulletin{}
		ident.grants = nil
		ident.signed = nil
	} else if len(id.Certificate) > 0 {
		ident.credentials = &grant.Credentials{
			Signer: grant.NewSigner(ident.scheme, id.Seed), Authority: id.Authority, Certificate: id.Certificate, Bulletin: ident.verifier.Bulletin,
		}
	}
}

func (ident *identity) decodeSigned() (err error) {
	id := &ident.stored
	ident.verifier.Bulletin, err = grant.DecodeBulletin(grant.Body(id.Bulletin))
	if err != nil {
		return err
	}

	ident.certificate, err = grant.DecodeCertificate(grant.Body(id.Certificate))
	if err != nil || len(id.Certificate) == 0 {
		return err
	}
	if ident.verifier.Bulletin.Serial == 0 {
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

		ident.grants, ident.signed = append(ident.grants, g), append(ident.signed, s.Grant)
	}

	return nil
}

// Credentials returns the credentials with which the device authenticates. It returns nil if the device has no certificate, or
// must not connect to anybody.
func (f *Friends) Credentials() *grant.Credentials { return f.identity.validCredentials() }

// validCredentials implements [Friends.Credentials].
func (ident *identity) validCredentials() *grant.Credentials {
	if ident.meta.ahead { // the cluster has been rolled back; friends may have started over, and must not get what it has lost
		return nil
	}
	return ident.credentials
}

// shareOf returns the index of a scope in stored.Shares, or -1 if the scope is not shared.
func (ident *identity) shareOf(s grant.Scope) int {
	return slices.IndexFunc(ident.stored.Shares, func(share friend.Share) bool { return share.Scope == s })
}

// addShare records that a scope is to be shared.
func (ident *identity) addShare(s grant.Scope) error {
	if len(ident.stored.Shares) == friend.MaxScopes {
		return fmt.Errorf("%w: a device may share %d variables and prefixes. Share a prefix in place of its keys", wire.ErrTooLarge, friend.MaxScopes)
	}

	delete(ident.refusals, s)
	ident.stored.Shares = append(ident.stored.Shares, friend.Share{Scope: s})
	ident.store()

	return nil
}

// The next six methods change only what is in memory. The caller then calls exchange.identityChanged, which stores it.

func (ident *identity) removeShare(index int) {
	ident.stored.Shares = slices.Delete(ident.stored.Shares, index, index+1)
	ident.dueWork.sweepLater()
}

// refuseShare stops sharing a scope that the silo will never grant.
func (ident *identity) refuseShare(index int, reason string) {
	ident.refusals[ident.stored.Shares[index].Scope] = fmt.Errorf("%s: %w", reason, wire.ErrDenied)
	ident.removeShare(index)
}

func (ident *identity) setGrant(index int, result friend.Result) {
	ident.stored.Shares[index].Grant = result.Signed
	ident.stored.Shares[index].Veil = result.Veil
}

func (ident *identity) setCertificate(signed []byte) { ident.stored.Certificate = signed }

// setAuthority copies the cluster's key and the revocation list from an answer of the silo.
func (ident *identity) setAuthority(a *friend.Answer, revocationList grant.Bulletin) {
	if !bytes.Equal(ident.stored.Authority, a.Authority) || !ident.verifier.Bulletin.Follows(revocationList) { // a friend may have supplied a later list
		ident.stored.Bulletin = a.Bulletin
	}
	ident.stored.Owner = ident.meta.owner()
	ident.stored.Authority = a.Authority
}

// learnRevocations adopts a friend's revocation list if it is genuine and later than the device's, and reports whether it did so.
func (ident *identity) learnRevocations(signed []byte) bool {
	if ident.validCredentials() == nil || !ident.verifier.Learn(signed) {
		return false
	}
	ident.stored.Bulletin = slices.Clone(signed)
	return true
}

// granted reports whether the device shares a variable and still has a valid grant for it.
func (ident *identity) granted(id wire.ID, now int64) bool {
	return ident.verifier.Allows(ident.grants, id, false, now) >= 0
}

// alias returns the name under which friends know one of owner's openings.
func (ident *identity) alias(owner commit.Owner, opening crdt.Actor) crdt.Actor {
	if owner != ident.owner {
		return friend.Alias(ident.scheme, owner, opening)
	}

	alias := ident.aliases[opening]
	if alias == 0 {
		alias = friend.Alias(ident.scheme, owner, opening)
		ident.aliases[opening], ident.aliases[alias] = alias, opening
	}

	return alias
}

func (ident *identity) trimAliases() {
	if len(ident.aliases) > maxAliases {
		clear(ident.aliases)
	}
}

// grantsFor returns the device's grants for a hello. Each grant hides the name of its scope behind a hash (friend.Veil), which
// the other side recognises only if it shares that scope or a scope within it. So if the other side has presented a grant for a
// wider range, the device's grant is sent with the name in plain text.
func (ident *identity) grantsFor(theirs []grant.Grant) (grants [][]byte) {
	now := ident.clock.now()
	ranges := slices.DeleteFunc(slices.Clone(theirs), func(g grant.Grant) bool { return !g.Scope.Prefix })
	for _, s := range ident.stored.Shares {
		switch index := ident.verifier.Allows(ranges, s.Scope.Variable, false, now); {
		case len(s.Grant) == 0: // no silo has granted it yet
		case ident.verifier.Passes(friend.HelloNames, index >= 0 && ranges[index].Scope != s.Scope):
			grants = append(grants, s.Grant)
		default:
			grants = append(grants, s.Veil.Grant)
		}
	}

	return grants
}

// locator returns the locator of the narrowest shared scope that covers id, or nil if there is none. A locator is a hash of a
// scope that only devices with an overlapping grant recognise: see friend.Veil.
func (ident *identity) locator(id wire.ID) (longest []byte) {
	for _, s := range ident.stored.Shares {
		if s.Scope.Covers(id) && len(s.Veil.Locator) > len(longest) {
			longest = s.Veil.Locator
		}
	}

	return longest
}

// rangeTest returns a function that reports whether a dependency of u may lie in a range that the device shares. u.Locators
// contains the locators (see identity.locator) of the author's scopes that contain the dependencies. The function takes a 1-based
// index into that list, or 0 for none, and tests whether that scope overlaps a shared range. It caches its answers, because each
// answer costs one hash per range.
func (ident *identity) rangeTest(u *unit) func(locator uint64) bool {
	cache := map[uint64]bool{0: false}
	return func(n uint64) bool {
		if _, ok := cache[n]; !ok && n <= uint64(len(u.Locators)) {
			cache[n] = slices.ContainsFunc(ident.stored.Shares, func(s friend.Share) bool { return s.Overlaps(ident.scheme, u.Locators[n-1]) })
		}
		return cache[n]
	}
}
