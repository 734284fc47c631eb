package grant

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Scheme is the cryptography. Simulators use a cheap model of it.
type Scheme interface {
	// Keys derives a key pair from 32 random bytes.
	Keys(seed []byte) (secret, public []byte)
	Sign(secret, message []byte) []byte
	// Verify takes a key and a signature of any length.
	Verify(public, message, signature []byte) bool
	Hash(message []byte) [32]byte
}

// The sizes of a seed or a public key, and of a signature.
const KeySize, SignatureSize = 32, 64

// MaxTime bounds the life of a certificate and of a grant. The ledger keeps the receipts of shared changes for as long.
const MaxTime = 30 * 24 * time.Hour

// Purpose is signed with each message, so that none can pass for another. The numbers travel.
type Purpose byte

// The purposes.
const (
	OfCertificate Purpose = iota + 1
	OfGrant
	OfBulletin
	OfStatement
	OfUnit
	OfConnection
)

func (p Purpose) with(body []byte) []byte {
	return slices.Concat([]byte("martinelli-friends/1"), []byte{byte(p)}, body)
}

// Why something that was signed is not believed.
var (
	ErrForged  = errors.New("its signature is wrong, or is of another cluster")
	ErrExpired = errors.New("it has expired: connect the device to a silo")
	ErrRevoked = errors.New("it was revoked: connect the device to a silo")
)

// Signer signs with one key.
type Signer struct {
	Scheme
	Secret, Public []byte
}

// NewSigner derives a signer from 32 random bytes.
func NewSigner(s Scheme, seed []byte) Signer {
	secret, public := s.Keys(seed)
	return Signer{s, secret, public}
}

// Seal appends the signature to a body.
func (s Signer) Seal(p Purpose, body []byte) []byte {
	return append(body, s.Sign(s.Secret, p.with(body))...)
}

// Body returns the body of a signed message, without a check.
func Body(signed []byte) []byte { return signed[:max(0, len(signed)-SignatureSize)] }

// Sealed says whether a message was signed with a key, for a purpose.
func Sealed(s Scheme, public []byte, p Purpose, signed []byte) bool {
	body := Body(signed)
	return s.Verify(public, p.with(body), signed[len(body):])
}

// Certificate says whose device has a key.
//
//pb:options append=Append decode=DecodeCertificate
type Certificate struct {
	Principal string `pb:"1"`
	Key       []byte `pb:"2"`
	// Serial is the bulletin's serial when the certificate was made. A revocation with a greater serial ends the
	// certificate.
	Serial int64 `pb:"3"`
	Until  int64 `pb:"4"`
}

// Scope is one variable, or all keys of a family that begin with that of Variable.
//
//pb:options append=Append decode=DecodeScope
type Scope struct {
	Variable wire.ID `pb:"1=Kind 2=Key"`
	Prefix   bool    `pb:"3"`
}

// Covers says whether a variable is in the scope.
func (s Scope) Covers(id wire.ID) bool {
	return id == s.Variable || s.Prefix && id.Kind() == s.Variable.Kind() && strings.HasPrefix(id.Key(), s.Variable.Key())
}

// Grant says that a principal may read a scope, and whether it may write it. Serial and Until are as in a Certificate.
//
//pb:options append=Append decode=DecodeGrant
type Grant struct {
	Principal string `pb:"1"`
	Scope     Scope  `pb:"2"`
	Write     bool   `pb:"3"`
	Serial    int64  `pb:"4"`
	Until     int64  `pb:"5"`
}

// Credentials are what a device proves itself with, and judges others by. They are never changed in place.
type Credentials struct {
	Signer
	Authority   []byte // the public key of the cluster
	Certificate []byte // signed
	Bulletin    Bulletin
}

// Principal returns whose device this is.
func (c *Credentials) Principal() string {
	own, _ := DecodeCertificate(Body(c.Certificate)) // a silo has made it
	return own.Principal
}

// Prove shows who is at this end of a connection. The binding must be unique to the connection and to the end.
func (c *Credentials) Prove(binding []byte) []byte {
	return slices.Concat(c.Certificate, c.Sign(c.Secret, OfConnection.with(binding)))
}

// Check verifies what Prove has returned at the other end, and returns the certificate in it. It fails if a signature is
// wrong, or if the certificate has expired or is revoked.
func (c *Credentials) Check(proof, binding []byte, now int64) (Certificate, error) {
	signed := slices.Clone(Body(proof))
	if !Sealed(c.Scheme, c.Authority, OfCertificate, signed) {
		return Certificate{}, ErrForged
	}

	who, err := DecodeCertificate(Body(signed))
	switch {
	case err != nil:
		return Certificate{}, err
	case !c.Verify(who.Key, OfConnection.with(binding), proof[len(signed):]):
		return Certificate{}, ErrForged
	case now >= who.Until:
		return Certificate{}, ErrExpired
	case c.Bulletin.Revokes(OfPrincipal(c.Scheme, who.Principal), who.Serial):
		return Certificate{}, ErrRevoked
	}

	return who, nil
}

// Subject is a hash that stands for a principal or a variable in the bulletin. All devices get the bulletin, so it has no
// names.
type Subject uint64

// OfPrincipal returns the subject of a principal.
func OfPrincipal(s Scheme, principal string) Subject { return OfVariable(s, wire.NewID("", principal)) }

// OfVariable returns the subject of a variable.
func OfVariable(s Scheme, id wire.ID) Subject {
	sum := s.Hash(putScope(nil, &Scope{Variable: id}))
	return Subject(binary.BigEndian.Uint64(sum[:]))
}
