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

// This is the silo's side of the protocol. Package gateway makes a Notary for each request of a device, and calls Answer,
// which may wait. A request asks for one of three things: a certificate and grants (issue), signed states of variables
// (state), or that units be applied (deliver.go). After requestTime the Notary begins no further part. The remaining results
// stay Again, and the device asks again.

// Silo is what a Notary needs for one request. Its methods may wait. An error that is a Refusal is final.
type Silo interface {
	Now() int64
	// CatchUp waits until Receipts has all that was committed before the call.
	CatchUp() error
	// Receipts and Tap are those of the silo's commit.Ledger, and Lineage that of one of its positions.
	Receipts(commit.Tag) []commit.Owned
	Tap(variables []wire.ID, room int) (after uint64, end func() commit.Tapped)
	Lineage(position uint64) grant.Lineage
	// Grouped returns the device.Kinds that groups change.
	Grouped() string

	// Rights says whether the device may share a scope, and write it.
	Rights(grant.Scope) (write bool, err error)
	// State returns a variable that the device may read, as of a position or later, and its marks.
	State(id wire.ID, position uint64) (state, past []byte, err error)
	// Advance joins deltas that the ledger has just made into what State has returned.
	Advance(id wire.ID, state, past []byte, deltas [][]byte) (newState, newPast []byte, err error)

	// Vet says why a unit must not be looked at further: it is too heavy, or its author has seen what the cluster has lost.
	Vet(*Opened) error
	// Renamed gives other names to the dots that an operation has observed.
	Renamed(id wire.ID, op []byte, by crdt.Renaming) ([]byte, error)
	// Apply authorizes changes of one device as their author's, and hands in those that are allowed. It has the ledger count no
	// refusal: the author may have made a change before them that allows them, and is to hear the verdict itself. It returns why
	// sequences have stopped. Receipts shows the rest afterwards.
	Apply(author string, changes []commit.Change) (stopped map[commit.Sequence]error, err error)
}

// Refusal is an error that trying again does not mend.
type Refusal struct{ Why error }

func (r Refusal) Error() string { return r.Why.Error() }

func failed(err error) Result {
	r := Result{Outcome: Later, Reason: err.Error()}
	r.Reason = wire.Cut(r.Reason, commit.MaxReason)
	if errors.As(err, new(Refusal)) {
		r.Outcome = Never
	}

	return r
}

// Notary answers one request of a device.
type Notary struct {
	Silo      Silo
	Authority grant.Signer
	// Bulletin is the newest. It was read before Silo is asked for any right, so a revocation that comes meanwhile ends the grant.
	Bulletin  grant.Bulletin
	Principal string
	GrantTime time.Duration
	Faults    Faults

	// Forged counts the units whose signature was wrong.
	Forged int

	began int64
}

// requestTime is for how long a request begins further parts.
const requestTime = int64(2 * time.Second)

func (n *Notary) late() bool { return n.Silo.Now()-n.began > requestTime }

// Answer returns the answer. The silo has caught up just before.
func (n *Notary) Answer(r Request) (a Answer, err error) {
	n.began = n.Silo.Now()
	switch {
	case len(r.Units) > 0:
		a.Results = n.deliver(r.Units)
	case len(r.Wants) > 0:
		a.Results, err = n.state(r.Wants)
	default:
		a = n.issue(r.Key, r.Scopes)
	}

	return a, err
}

// issue signs the bulletin. With a key it also signs a certificate, and a grant for each scope that the device may share.
func (n *Notary) issue(key []byte, scopes []grant.Scope) Answer {
	a := Answer{Authority: n.Authority.Public, Bulletin: n.Authority.Seal(grant.OfBulletin, n.Bulletin.Append(nil))}
	if len(key) == 0 {
		return a
	}

	c := grant.Certificate{Principal: n.Principal, Key: key, Serial: n.Bulletin.Serial, Until: n.began + int64(n.GrantTime)}
	a.Certificate = n.Authority.Seal(grant.OfCertificate, c.Append(nil))
	a.Results = make([]Result, len(scopes))
	for i, scope := range scopes {
		if write, err := n.Silo.Rights(scope); err != nil {
			a.Results[i] = failed(err)
		} else {
			g := grant.Grant{Principal: c.Principal, Scope: scope, Write: write, Serial: c.Serial, Until: c.Until}
			a.Results[i] = Result{Outcome: Done, Signed: n.Authority.Seal(grant.OfGrant, g.Append(nil)), Veil: veil(n.Authority, g)}
		}

		if n.late() {
			break
		}
	}

	return a
}

// reading is a variable as a replica has it.
type reading struct {
	state, past []byte
	hash        [32]byte
	err         error
}

var errOvertaken = errors.New("the variable has changed too much while it was read")

// state makes statements that are all of one position of the ledger.
//
// The exact position of a replica's state is not known. But it lies between the ledger's position before the read, and its
// position after the silo has caught up. So read records the deltas that the ledger makes in between (Silo.Tap), and
// stateOne joins them into the state. That brings each state to the later position.
func (n *Notary) state(wants []Want) ([]Result, error) {
	readings, tapped, err := n.read(wants)
	if err != nil {
		return nil, err
	}

	results := make([]Result, len(wants))
	size := 0
	for i := 0; i < len(readings) && size < BatchBytes; i++ {
		results[i] = n.stateOne(wants[i], readings[i], tapped)
		size += len(results[i].Signed) + len(results[i].State)
	}

	return results, nil
}

// read reads as many of wants as there is time and room for, in order. tapped is what the ledger has done to them meanwhile.
func (n *Notary) read(wants []Want) (readings []reading, tapped commit.Tapped, err error) {
	ids := make([]wire.ID, len(wants))
	for i, w := range wants {
		ids[i] = w.Variable
	}

	after, end := n.Silo.Tap(ids, MaxState)
	defer func() { tapped = end() }() // also if a hook panics

	// held is the bytes of all states that were read. unknown is the bytes of those that the device lacks, and that the
	// answer will carry.
	held, unknown := 0, 0
	for _, w := range wants {
		var r reading
		r.state, r.past, r.err = n.Silo.State(w.Variable, after)
		r.hash = n.Authority.Hash(r.state)
		if !bytes.Equal(r.hash[:], w.Hash) {
			unknown += len(r.state)
		}

		readings = append(readings, r)
		held = held + len(r.state)
		if unknown >= BatchBytes || held > MaxState || n.late() {
			break
		}
	}

	return readings, tapped, n.Silo.CatchUp()
}

// TooLarge is why a variable of so many bytes has no statement.
func TooLarge(size int) error {
	return Refusal{fmt.Errorf("it takes %d bytes, and a shared variable may take %d. Split it over the keys of a family", size, MaxState)}
}

// stateOne signs the statement of one variable. It leaves the state out of the result if the device has that state already.
func (n *Notary) stateOne(w Want, read reading, tapped commit.Tapped) Result {
	trace := tapped.Variables[w.Variable]
	// There is no trace if the variable's deltas were too large, or if the ledger was restored from a snapshot meanwhile.
	if read.err != nil || trace == nil {
		return failed(cmp.Or(read.err, errOvertaken))
	}

	state := read.state
	past := read.past
	sum := read.hash
	if !n.Faults.Passes(StatementCut, len(trace.Deltas) == 0) {
		var err error
		state, past, err = n.Silo.Advance(w.Variable, state, past, trace.Deltas)
		if err != nil {
			return failed(err)
		}

		sum = n.Authority.Hash(state)
	}

	s := Statement{Variable: w.Variable, Lineage: n.Silo.Lineage(tapped.Position), At: n.Silo.Now(), Hash: sum[:], Past: past}
	s.Ties = trace.Ties
	if s.Ties.Last() > 0 {
		s.Grouped = n.Silo.Grouped()
	}

	for _, r := range trace.Receipts {
		if !r.Shared { // no other device can have its changes
			continue
		}

		r.Refusals = slices.Clone(r.Refusals)
		for i := range r.Refusals {
			r.Refusals[i].Reason = "" // a hook has written it for the author
		}

		s.Receipts = append(s.Receipts, Receipt{Alias(n.Authority.Scheme, r.Owner, r.Opening), r.Receipt})
	}

	slices.SortFunc(s.Receipts, func(a, b Receipt) int { return cmp.Compare(a.Alias, b.Alias) })
	body := s.Append(nil)
	if size := len(body) + len(state); size > MaxState {
		return failed(TooLarge(size))
	}

	if bytes.Equal(w.Hash, s.Hash) {
		state = nil
	}

	return Result{Outcome: Done, Signed: n.Authority.Seal(grant.OfStatement, body), State: state}
}
