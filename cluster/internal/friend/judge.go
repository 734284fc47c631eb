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

// A Judge is the verifier of signed messages. It checks signatures, expiry and revocations, without using the network. A device
// keeps one Judge for everything that its friends send, and a silo creates one for each request with units (deliver.go). Each
// check goes through Faults.Passes under its own Check, so that a test can disable it. Package device performs some of the listed
// checks itself.
//
// A friend is a device of another principal. A unit is one change or one group, signed by the device of its author. A certificate
// binds a device's key to a principal. A grant lets a principal read or write a scope: a variable, or the variables with a key
// prefix. A statement is a silo's signature over a state of a variable, with receipts that record which changes the state contains.
// A base is a variable's state as the silos have it, without the pending changes of devices. A bulletin is the signed revocation
// list. grant.Sealed verifies a signature.

// Check identifies one of the checks that are applied to a friend's messages.
type Check uint8

// The checks.
const (
	// The methods of Judge perform the checks that have no comment.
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
	UnitNeeds     // the changes and the statements that a unit depends on have arrived
	UnitAdmission // the variable's type admits the operation
	UnitReach     // a unit removes only dots that its dependencies cover: see Overreaches
	StatementSignature
	StatementHash
	StatementOrder // a statement is later than the one that the device has, and in the same history
	StatementCut   // a statement's state and receipts are from the same position of the ledger
	StatementTies  // a statement does not reveal only part of a group
	PeerBase       // a peer's base of a shared variable comes with a statement
	LooseBase      // a base that has advanced without a statement shows no changes of friends
	BulletinSignature
	BulletinOrder
	HelloKey   // the certificate in a Hello is the connection's certificate
	ReadGrant  // a friend is sent only what it may read
	HelloNames // a Hello hides the names of scopes
	numChecks
)

// Faults disables individual checks, for the tests that prove that the simulator detects a missing check.
type Faults [numChecks]faults.Switch

// Passes reports whether check c passes: either its result ok is true, or the check is disabled.
func (f *Faults) Passes(c Check, ok bool) bool { return ok || f[c].On() }

// Judge verifies the signed messages of one cluster. It is not safe for concurrent use.
type Judge struct {
	grant.Scheme
	Faults
	Authority []byte // the cluster's public key
	Bulletin  grant.Bulletin
	// atSilo is true if the application's authorization hooks run after the verifier. The verifier then ignores the revocation of a
	// variable, because only the hooks know which principals it was meant for.
	atSilo bool

	// verified caches the signed messages that have passed isIssued. Each unit repeats its author's certificate and grants, and
	// checking a signature is costly.
	verified map[string]grant.Purpose
}

// maxVerified bounds Judge.verified.
const maxVerified = 1024

var (
	errNoGrant   = errors.New("its author has no valid grant to write the variable")
	errMalformed = errors.New("it is not one change or one whole group")
)

// isIssued reports whether the cluster has signed a message for the purpose p.
func (j *Judge) isIssued(p grant.Purpose, signed []byte) bool {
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
	if !j.Passes(CertificateSignature, j.isIssued(grant.OfCertificate, signed)) {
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

// Revoked reports whether the revocation list revokes a certificate. A certificate that is as new as the list cannot be revoked by
// it.
func (j *Judge) Revoked(c grant.Certificate) bool {
	return !j.Passes(CertificateRevocation, c.Serial >= j.Bulletin.Serial || !j.Bulletin.Revokes(grant.OfPrincipal(j.Scheme, c.Principal), c.Serial))
}

// Grants decodes those of signedGrants that a silo has signed for principal. It stops at the first invalid signature. The grants
// may have expired or been revoked: see Allows.
func (j *Judge) Grants(principal string, signedGrants [][]byte) (grants []grant.Grant) {
	for _, signed := range signedGrants {
		if !j.Passes(GrantSignature, j.isIssued(grant.OfGrant, signed)) {
			break // an honest sender never includes an invalid signature, so the rest is not worth checking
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
			j.Passes(GrantExpiry, now < g.Until) && j.isInForce(g, id)
	})
}

// isInForce reports whether the revocation list leaves a grant in force for a variable.
func (j *Judge) isInForce(g grant.Grant, id wire.ID) bool {
	if g.Serial >= j.Bulletin.Serial {
		return true
	}
	return j.Passes(GrantOfRevokedPrincipal, !j.Bulletin.Revokes(grant.OfPrincipal(j.Scheme, g.Principal), g.Serial)) &&
		j.Passes(GrantOfRevokedVariable, j.atSilo || !j.Bulletin.Revokes(grant.OfVariable(j.Scheme, id), g.Serial))
}

// Opened is a decoded unit, with the certificate of the author that it claims.
type Opened struct {
	Unit
	Author grant.Certificate
}

// Open decodes a signed unit, and checks only that it is well formed. The result shares memory with signed.
func Open(signed []byte) (unit Opened, err error) {
	if len(signed) > MaxUnit {
		return unit, wire.ErrTooLarge
	}
	if err := consumeUnit(grant.Body(signed), &unit.Unit); err != nil {
		return unit, err
	}
	if len(unit.Changes) == 0 || len(unit.Bases) != len(unit.Changes) || !IsUnit(unit.Changes) {
		return unit, errMalformed
	}

	for _, c := range unit.Changes {
		if c.Refusal != 0 || c.Reason != "" || c.Opening.Device != unit.Changes[0].Opening.Device || !Nameable(c.Variable) {
			return unit, errMalformed
		}
	}

	unit.Author, err = grant.DecodeCertificate(grant.Body(unit.Certificate))
	return unit, err
}

// Nameable reports whether id is short enough for silos to accept it.
func Nameable(id wire.ID) bool { return len(id.Kind())+len(id.Key()) <= 4<<10 }

// IsUnit reports whether changes is a single change or one complete group.
func IsUnit(changes []commit.Change) bool {
	for unit := range commit.Units(changes) {
		return len(unit) == len(changes) && commit.Whole(unit)
	}
	return false
}

// Unit returns an error unless the author's certificate is valid, the author may write all variables of unit, and the author's
// device has signed unit.
func (j *Judge) Unit(unit *Opened, signed []byte, now int64) error {
	if _, err := j.Certificate(unit.Certificate); err != nil {
		return err
	}
	if err := j.Admits(unit.Author, now); err != nil {
		return err
	}

	grants := j.Grants(unit.Author.Principal, unit.Grants)
	for _, c := range unit.Changes {
		if j.Allows(grants, c.Variable, true, now) < 0 {
			return errNoGrant
		}
	}

	if !j.Passes(UnitSignature, grant.Sealed(j.Scheme, unit.Author.Key, grant.OfUnit, signed)) {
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

// Learn adopts a revocation list if a silo has signed it and it succeeds the current one. It reports whether the list
// was adopted.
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
