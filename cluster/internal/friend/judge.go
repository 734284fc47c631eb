package friend

import (
	"bytes"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A Judge checks signatures, expiry and revocations, without a network. A device keeps one for all that its friends send,
// and a silo makes one for each request with units (deliver.go). Each check goes through Faults.Passes under its own Check,
// so that a test can switch it off. Package device makes some of the listed checks itself.

// Check is one thing that is checked of what a friend says.
type Check uint8

// The checks.
const (
	// The methods of Judge make the checks that have no comment.
	CertificateSignature Check = iota
	CertificateExpiry
	CertificateRevocation
	GrantSignature
	GrantHolder
	GrantScope
	GrantWrite
	GrantExpiry
	GrantOfRevokedPrincipal
	GrantOfRevokedVariable
	UnitSignature
	UnitNeeds     // the changes and the statements that a unit rests on have come
	UnitAdmission // the variable's type admits the operation
	UnitReach     // see Overreaches
	StatementSignature
	StatementHash
	StatementOrder // it is later than the device's, in the same history
	StatementCut   // its state and its receipts are of one position of the ledger
	StatementTies  // it shows no part of a group
	PeerBase       // a peer's base of a shared variable comes with a statement
	LooseBase      // a base that has moved without a statement shows no changes of friends
	BulletinSignature
	BulletinOrder
	HelloKey   // the certificate of a hello is that of the connection
	ReadGrant  // a friend hears only of what it may read
	HelloNames // a hello hides the names of scopes
	checks
)

// Faults switch checks off, for the tests that prove that the simulator notices.
type Faults [checks]faults.Switch

// Passes says whether a check with that result lets something through.
func (f *Faults) Passes(c Check, ok bool) bool { return ok || f[c].On() }

// Judge checks what was signed in one cluster. It is not safe for concurrent use.
type Judge struct {
	grant.Scheme
	Faults
	Authority []byte
	Bulletin  grant.Bulletin
	// atSilo says that the application's hooks are asked after the judge. The judge then ignores the revocation of a
	// variable, because only the hooks know which principals it was meant for.
	atSilo bool

	// verified caches the signed messages that have passed issued. Each unit repeats its author's certificate and grants,
	// and checking a signature is costly.
	verified map[string]grant.Purpose
}

// maxVerified bounds Judge.verified.
const maxVerified = 1024

var (
	errNoGrant   = errors.New("its author has no valid grant to write the variable")
	errMalformed = errors.New("it is not one change or one whole group")
)

// issued says whether the cluster has signed a message for the purpose p.
func (j *Judge) issued(p grant.Purpose, signed []byte) bool {
	if j.verified[string(signed)] == p {
		return true
	}
	if !grant.Sealed(j.Scheme, j.Authority, p, signed) {
		return false
	}

	if j.verified == nil || len(j.verified) == maxVerified {
		j.verified = map[string]grant.Purpose{}
	}

	j.verified[string(signed)] = p
	return true
}

// Certificate checks that a silo has signed a certificate, and decodes it. It may have expired or been revoked: see Admits.
func (j *Judge) Certificate(signed []byte) (grant.Certificate, error) {
	if !j.Passes(CertificateSignature, j.issued(grant.OfCertificate, signed)) {
		return grant.Certificate{}, grant.ErrForged
	}
	return grant.DecodeCertificate(grant.Body(signed))
}

// Admits returns an error if a certificate is revoked or has expired.
func (j *Judge) Admits(c grant.Certificate, now int64) error {
	switch {
	case j.Revoked(c):
		return grant.ErrRevoked
	case !j.Passes(CertificateExpiry, now < c.Until):
		return grant.ErrExpired
	}

	return nil
}

// Revoked says whether the bulletin ends a certificate. One that is as new as the bulletin cannot be revoked by it.
func (j *Judge) Revoked(c grant.Certificate) bool {
	return !j.Passes(CertificateRevocation, c.Serial >= j.Bulletin.Serial || !j.Bulletin.Revokes(grant.OfPrincipal(j.Scheme, c.Principal), c.Serial))
}

// Grants decodes the grants in all that a silo has signed for a principal. It stops at the first wrong signature. The grants
// may have expired or been revoked: see Allows.
func (j *Judge) Grants(principal string, all [][]byte) (grants []grant.Grant) {
	for _, signed := range all {
		if !j.Passes(GrantSignature, j.issued(grant.OfGrant, signed)) {
			break // nobody honest sends one, so the rest is not worth the work
		}

		if g, err := grant.DecodeGrant(grant.Body(signed)); err == nil && j.Passes(GrantHolder, g.Principal == principal) {
			grants = append(grants, g)
		}
	}

	return grants
}

// Allows returns the index of a grant that allows reading a variable, or writing it; -1 if none does.
func (j *Judge) Allows(grants []grant.Grant, id wire.ID, write bool, now int64) int {
	return slices.IndexFunc(grants, func(g grant.Grant) bool {
		return j.Passes(GrantScope, g.Scope.Covers(id)) && j.Passes(GrantWrite, g.Write || !write) &&
			j.Passes(GrantExpiry, now < g.Until) && j.stands(g, id)
	})
}

// stands says whether the bulletin leaves a grant in force for a variable.
func (j *Judge) stands(g grant.Grant, id wire.ID) bool {
	if g.Serial >= j.Bulletin.Serial {
		return true
	}
	return j.Passes(GrantOfRevokedPrincipal, !j.Bulletin.Revokes(grant.OfPrincipal(j.Scheme, g.Principal), g.Serial)) &&
		j.Passes(GrantOfRevokedVariable, j.atSilo || !j.Bulletin.Revokes(grant.OfVariable(j.Scheme, id), g.Serial))
}

// Opened is a unit with the author that it names.
type Opened struct {
	Unit
	Author grant.Certificate
}

// Open decodes a signed unit, and checks only its form. What it returns shares the memory of signed.
func Open(signed []byte) (p Opened, err error) {
	if len(signed) > MaxUnit {
		return p, wire.ErrTooLarge
	}
	if err := takeUnit(grant.Body(signed), &p.Unit); err != nil {
		return p, err
	}
	if len(p.Changes) == 0 || len(p.Bases) != len(p.Changes) || !IsUnit(p.Changes) {
		return p, errMalformed
	}

	for _, c := range p.Changes {
		if c.Refusal != 0 || c.Reason != "" || c.Opening.Device != p.Changes[0].Opening.Device || !Nameable(c.Variable) {
			return p, errMalformed
		}
	}

	p.Author, err = grant.DecodeCertificate(grant.Body(p.Certificate))
	return p, err
}

// Nameable says whether silos take a name of that length.
func Nameable(id wire.ID) bool { return len(id.Kind())+len(id.Key()) <= 4<<10 }

// IsUnit says whether some changes are a single one, or a whole group.
func IsUnit(changes []commit.Change) bool {
	for unit := range commit.Units(changes) {
		return len(unit) == len(changes) && commit.Whole(unit)
	}
	return false
}

// Unit returns an error unless the author's certificate is valid, the author may write all variables of p, and the author's
// device has signed p.
func (j *Judge) Unit(p *Opened, signed []byte, now int64) error {
	if _, err := j.Certificate(p.Certificate); err != nil {
		return err
	}
	if err := j.Admits(p.Author, now); err != nil {
		return err
	}

	grants := j.Grants(p.Author.Principal, p.Grants)
	for _, c := range p.Changes {
		if j.Allows(grants, c.Variable, true, now) < 0 {
			return errNoGrant
		}
	}

	if !j.Passes(UnitSignature, grant.Sealed(j.Scheme, p.Author.Key, grant.OfUnit, signed)) {
		return grant.ErrForged
	}

	return nil
}

// Statement checks that a silo has signed the statement in s, and that it has the hash of s.State. It returns the decoded
// statement.
func (j *Judge) Statement(s Stated) (*Statement, error) {
	if !j.Passes(StatementSignature, grant.Sealed(j.Scheme, j.Authority, grant.OfStatement, s.Statement)) {
		return nil, grant.ErrForged
	}

	statement, err := DecodeStatement(grant.Body(s.Statement))
	if sum := j.Hash(s.State); err == nil && !j.Passes(StatementHash, bytes.Equal(sum[:], statement.Hash)) {
		return nil, grant.ErrForged
	}

	return statement, err
}

// Learn takes a bulletin if a silo has signed it, and it follows the one that the judge has. It says whether it has.
func (j *Judge) Learn(signed []byte) bool {
	if !j.Passes(BulletinSignature, grant.Sealed(j.Scheme, j.Authority, grant.OfBulletin, signed)) {
		return false
	}

	b, err := grant.DecodeBulletin(grant.Body(signed))
	if err != nil || b.Serial == j.Bulletin.Serial || !j.Passes(BulletinOrder, b.Follows(j.Bulletin)) {
		return false
	}

	j.Bulletin = b
	return true
}
