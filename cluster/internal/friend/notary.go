package friend

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file implements the silo's side of the protocol for friends (devices of different principals). Package gateway creates a
// Notary for each request of a device, and calls Answer, which may block. A request asks for one of three things: a certificate and
// grants (issue), signed states of variables (signStatements), or that units be applied (deliver.go). After requestTimeLimit, the
// Notary starts no further part of the request. The remaining results keep the outcome Again, and the device asks again.
//
// A grant is a signed permission to read or write a scope: a variable, or the variables with a key prefix. A unit is a device's
// signed change or group. A statement is a silo's signature over a state of a variable, with the ledger's receipts, which record
// how many changes of each device the state contains. High-water marks identify the states of a cluster from which some data is
// derived. Signer.Seal appends a signature.

// Silo is what a Notary needs from its silo for one request. Its methods may block. An error of type Refusal is final.
type Silo interface {
	Now() int64
	// CatchUp waits until Receipts reflects everything that was committed before the call.
	CatchUp() error
	// Receipts and Tap are the methods of the silo's commit.Ledger. Tap records the deltas of some variables until end is called.
	// Lineage returns a position of the ledger with the restore epochs that led to it.
	Receipts(commit.Tag) []commit.Owned
	Tap(variables []wire.ID, maxBytes int) (after uint64, end func() commit.Tapped)
	Lineage(position uint64) grant.Lineage
	// Grouped returns the kinds of variables that groups change, as a device.Kinds.
	Grouped() string

	// Rights reports whether the device may share a scope, and write it.
	Rights(grant.Scope) (write bool, err error)
	// State returns a variable that the device may read, as of a position or later, and its high-water marks, as an encoded
	// device.Past.
	State(id wire.ID, position uint64) (state, past []byte, err error)
	// Advance joins deltas that the ledger has just produced into a result of State.
	Advance(id wire.ID, state, past []byte, deltas [][]byte) (newState, newPast []byte, err error)

	// Vet returns an error if a unit must not be processed further: it is too costly, or its author has seen data that the
	// cluster has lost.
	Vet(*Opened) error
	// Renamed returns op with the dots that it has observed renamed.
	Renamed(id wire.ID, op []byte, by crdt.Renaming) ([]byte, error)
	// Apply authorizes the changes of one device on behalf of their author, and submits the allowed ones to the ledger. It does not
	// let the ledger record a refusal, because the author may have made an earlier change that allows them, and must receive the
	// refusal itself. It returns the reason for each sequence (the changes of one device incarnation to one variable) that has
	// stopped. Afterwards, Receipts shows the results for the other sequences.
	Apply(author string, changes []commit.Change) (stopped map[commit.Sequence]error, err error)
}

// Refusal is an error that a retry cannot fix.
type Refusal struct{ Why error }

func (r Refusal) Error() string { return r.Why.Error() }

func failureResult(err error) Result {
	r := Result{Outcome: Later, Reason: err.Error()}
	r.Reason = wire.Cut(r.Reason, commit.MaxReason) // truncates it
	if errors.As(err, new(Refusal)) {
		r.Outcome = Never
	}

	return r
}

// Notary answers one request of a device.
type Notary struct {
	Silo      Silo
	Authority grant.Signer // the cluster's signing key
	// Bulletin is the newest revocation list. It was read before Silo is asked for any permission, so a revocation that arrives in
	// between invalidates the grant.
	Bulletin  grant.Bulletin
	Principal string
	GrantTime time.Duration
	Faults    Faults

	// Forged counts the units whose signature was invalid.
	Forged int

	start int64
}

// requestTimeLimit is the time after which no further part of a request is started, in nanoseconds.
const requestTimeLimit = int64(2 * time.Second)

func (n *Notary) isOutOfTime() bool { return n.Silo.Now()-n.start > requestTimeLimit }

// Answer serves a request. The silo must have caught up with the ledger just before.
func (n *Notary) Answer(r Request) (a Answer, err error) {
	n.start = n.Silo.Now()
	switch {
	case len(r.Units) > 0:
		a.Results = n.deliver(r.Units)
	case len(r.Wants) > 0:
		a.Results, err = n.signStatements(r.Wants)
	default:
		a = n.issue(r.Key, r.Scopes)
	}

	return a, err
}

// issue signs the revocation list. With a key it also signs a certificate, and a grant for each scope that the device may share.
func (n *Notary) issue(key []byte, scopes []grant.Scope) Answer {
	a := Answer{Authority: n.Authority.Public, Bulletin: n.Authority.Seal(grant.OfBulletin, n.Bulletin.Append(nil))}
	if len(key) == 0 {
		return a
	}

	c := grant.Certificate{Principal: n.Principal, Key: key, Serial: n.Bulletin.Serial, Until: n.start + int64(n.GrantTime)}
	a.Certificate = n.Authority.Seal(grant.OfCertificate, c.Append(nil))
	a.Results = make([]Result, len(scopes))
	for i, scope := range scopes {
		if write, err := n.Silo.Rights(scope); err != nil {
			a.Results[i] = failureResult(err)
		} else {
			g := grant.Grant{Principal: c.Principal, Scope: scope, Write: write, Serial: c.Serial, Until: c.Until}
			a.Results[i] = Result{Outcome: Done, Signed: n.Authority.Seal(grant.OfGrant, g.Append(nil)), Veil: blind(n.Authority, g)}
		}

		if n.isOutOfTime() {
			break
		}
	}

	return a
}

// replicaState is the result of reading a variable from a replica.
type replicaState struct {
	state, past []byte
	hash        [32]byte
	err         error
}

var errChangedDuringRead = errors.New("the variable has changed too much while it was read")

// signStatements returns statements that all describe the same position of the ledger.
//
// The exact position of a replica's state is not known. But it lies between the ledger's position before the read, and its
// position after the silo has caught up. So the method read records the deltas that the ledger produces in between (Silo.Tap),
// and signStatement joins them into the state. That brings each state to the later position.
func (n *Notary) signStatements(wants []Want) ([]Result, error) {
	states, captured, err := n.read(wants)
	if err != nil {
		return nil, err
	}

	results := make([]Result, len(wants))
	size := 0
	for i := 0; i < len(states) && size < BatchBytes; i++ {
		results[i] = n.signStatement(wants[i], states[i], captured)
		size += len(results[i].Signed) + len(results[i].State)
	}

	return results, nil
}

// read reads the variables of wants in order, until the time or size limit is reached. captured holds the ledger's changes to them
// during the read.
func (n *Notary) read(wants []Want) (states []replicaState, captured commit.Tapped, err error) {
	ids := make([]wire.ID, len(wants))
	for i, w := range wants {
		ids[i] = w.Variable
	}

	after, end := n.Silo.Tap(ids, MaxState)
	defer func() { captured = end() }() // even if a hook panics

	// totalBytes is the size of all states that were read. answerBytes is the size of those that the device lacks, and that the
	// answer will carry.
	totalBytes, answerBytes := 0, 0
	for _, w := range wants {
		var r replicaState
		r.state, r.past, r.err = n.Silo.State(w.Variable, after)
		r.hash = n.Authority.Hash(r.state)
		if !bytes.Equal(r.hash[:], w.Hash) {
			answerBytes += len(r.state)
		}

		states = append(states, r)
		totalBytes = totalBytes + len(r.state)
		if answerBytes >= BatchBytes || totalBytes > MaxState || n.isOutOfTime() {
			break
		}
	}

	return states, captured, n.Silo.CatchUp()
}

// TooLarge returns the error for a variable of size bytes, which is too large to get a statement.
func TooLarge(size int) error {
	return Refusal{fmt.Errorf("it takes %d bytes, and a shared variable may take %d. Split it over the keys of a family", size, MaxState)}
}

// signStatement signs the statement of one variable. It leaves the state out of the result if the device has that state already.
func (n *Notary) signStatement(w Want, read replicaState, captured commit.Tapped) Result {
	recorded := captured.Variables[w.Variable]
	// Nothing is recorded if the variable's deltas were too large, or if the ledger was restored from a snapshot meanwhile.
	if read.err != nil || recorded == nil {
		return failureResult(cmp.Or(read.err, errChangedDuringRead))
	}

	state := read.state
	past := read.past
	sum := read.hash
	if !n.Faults.Passes(StatementCut, len(recorded.Deltas) == 0) {
		var err error
		state, past, err = n.Silo.Advance(w.Variable, state, past, recorded.Deltas)
		if err != nil {
			return failureResult(err)
		}

		sum = n.Authority.Hash(state)
	}

	s := Statement{Variable: w.Variable, Lineage: n.Silo.Lineage(captured.Position), At: n.Silo.Now(), Hash: sum[:], Past: past}
	s.Ties = recorded.Ties // the other variables that groups have changed together with this one
	if s.Ties.Last() > 0 {
		s.Grouped = n.Silo.Grouped()
	}

	for _, r := range recorded.Receipts {
		if !r.Shared { // no other device can have its changes
			continue
		}

		r.Refusals = slices.Clone(r.Refusals)
		for i := range r.Refusals {
			r.Refusals[i].Reason = "" // a hook wrote the reason for the author only
		}

		s.Receipts = append(s.Receipts, Receipt{Alias(n.Authority.Scheme, r.Owner, r.Opening), r.Receipt})
	}

	slices.SortFunc(s.Receipts, func(a, b Receipt) int { return cmp.Compare(a.Alias, b.Alias) })
	body := s.Append(nil)
	if size := len(body) + len(state); size > MaxState {
		return failureResult(TooLarge(size))
	}

	if bytes.Equal(w.Hash, s.Hash) {
		state = nil
	}

	return Result{Outcome: Done, Signed: n.Authority.Seal(grant.OfStatement, body), State: state}
}
