package link

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A call carries its transaction's operations on variables only while they are small (maxInlineBytes). Otherwise the callee fetches
// the operations on a variable when it first reads that variable. So a transaction sees its own writes at any size. The price is
// a round trip for each call's first read of each variable, even of a variable that the transaction has not changed.
//
//  1. Router.Call registers the caller's Branch under a random ticket, until the call returns.
//  2. The callee records the caller's address and the ticket in its own Branch (ReceiveChanges).
//  3. Before a read, Fetch asks the caller's ServeChanges, page by page. A caller that lacks operations itself fetches them from
//     its own caller first.
//
// This protocol is used whatever the cluster's format is. A callee of release 0.5 does not fetch. A caller of that release does
// not say which variables it has left out, and refusing all reads after its call would fail transactions that never read their
// writes back.

// changesRequest asks for a page of operations on ServiceChanges.
type changesRequest struct {
	ticket   uint64  `pb:"1"`
	variable wire.ID `pb:"2=Kind 3=Key"`
	family   bool    `pb:"4"` // selects all variables of the kind
	from     uint64  `pb:"5"` // the lowest Order to return
}

// changesReply is a page of operations, sorted by Order.
type changesReply struct {
	ops  []commit.Operation `pb:"1,bounded"`
	more bool               `pb:"2"`
}

// scope is one variable, or all variables of its kind.
type scope struct {
	variable wire.ID
	family   bool
}

func familyScope(kind string) scope { return scope{wire.NewID(kind, ""), true} }

func (s scope) includes(variable wire.ID) bool {
	return variable == s.variable || s.family && variable.Kind() == s.variable.Kind()
}

// fetchRegistry has the branches whose operations callees may fetch, by ticket. The zero value is empty.
type fetchRegistry struct {
	mu       sync.Mutex
	branches map[uint64]*Branch
}

// add returns a new ticket for a branch. It is random, so that a client cannot guess the ticket of another caller.
func (o *fetchRegistry) add(b *Branch) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.branches == nil {
		o.branches = map[uint64]*Branch{}
	}
	ticket := rand.Uint64()
	o.branches[ticket] = b

	return ticket
}

func (o *fetchRegistry) remove(ticket uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.branches, ticket)
}

func (o *fetchRegistry) get(ticket uint64) *Branch {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.branches[ticket]
}

var (
	errCallOver        = errors.New("the caller no longer waits for the call")
	errChangesTooLarge = fmt.Errorf("they are larger than an entry of the ledger. Split the transaction: %w", wire.ErrTooLarge)
)

// ServeChanges is the handler of ServiceChanges. Only silos may be allowed to call it.
func (r *Router) ServeChanges(ctx context.Context, payload []byte) ([]byte, error) {
	var request changesRequest
	if err := consumeChangesRequest(payload, &request); err != nil {
		return nil, fmt.Errorf("a request for the changes of a transaction: %w", err)
	}

	b := r.fetchRegistry.get(request.ticket)
	if b == nil {
		return nil, errCallOver
	}

	wanted := scope{request.variable, request.family}
	if err := b.fetch(ctx, wanted); err != nil {
		return nil, err
	}

	page := b.page(wanted, request.from)
	return putChangesReply(nil, &page), nil
}

// operationOverhead is the maximum size of an operation in a message, excluding its bytes and its variable's name.
const operationOverhead = 48

// page returns the known operations of a scope from an Order on: at least one, and then up to maxInlineBytes. Operations with
// the same Order stay on one page.
func (b *Branch) page(wanted scope, from uint64) (page changesReply) {
	ops, _ := b.knownOps()

	size := 0
	for _, o := range ops {
		if o.Order < from || !wanted.includes(o.Variable) {
			continue
		}

		size += operationOverhead + sizeID(o.Variable) + len(o.Op)
		if n := len(page.ops); size > maxInlineBytes && n > 0 && page.ops[n-1].Order != o.Order {
			page.more = true
			break
		}
		page.ops = append(page.ops, o)
	}

	return page
}

// maxFetchBytes bounds one fetch. It is the ledger's consensus.Config.MaxEntry, so no larger transaction can commit.
// Config.MaxMessage would be too low: a coordinator on the leader's silo submits its entry without a message.
const maxFetchBytes = 4 << 20

// callerChanges is where a branch gets the operations that its call did not carry.
type callerChanges struct {
	router *Router
	addr   string
	ticket uint64

	fetched sync.Map // has a scope as a key once the branch has all operations of that scope
}

// ReceiveChanges gives the new branch of a call the attempt's earlier operations, or the means to fetch them.
func (r *Router) ReceiveChanges(b *Branch, req *CallRequest) {
	b.Learn(req.Changes, req.Changed)
	if req.ChangesAt != "" {
		b.changes.caller = &callerChanges{router: r, addr: req.ChangesAt, ticket: req.ChangesTicket}
	}
}

// Fetch completes the attempt's operations on a variable, for [Branch.Changes]. An error marks the attempt for abort.
func (b *Branch) Fetch(ctx context.Context, variable wire.ID) error {
	return b.fetch(ctx, scope{variable: variable})
}

// FetchFamily is like [Branch.Fetch], for all variables of a family.
func (b *Branch) FetchFamily(ctx context.Context, family string) error {
	return b.fetch(ctx, familyScope(family))
}

func (b *Branch) fetch(ctx context.Context, wanted scope) error {
	caller := b.changes.caller
	if caller == nil || caller.has(wanted) || caller.has(familyScope(wanted.variable.Kind())) {
		return nil
	}

	ops, err := caller.download(ctx, wanted)
	if err != nil {
		err = fmt.Errorf("variable %v: fetching the transaction's earlier writes from %s: %w", wanted.variable, caller.addr, err)
		b.Doom(err)
		return err
	}

	b.Learn(ops, 0)
	caller.fetched.Store(wanted, true)
	return nil
}

func (c *callerChanges) has(wanted scope) bool {
	_, ok := c.fetched.Load(wanted)
	return ok
}

// download returns all pages of a scope. The error is a wire.ErrAborted if another attempt may succeed.
func (c *callerChanges) download(ctx context.Context, wanted scope) ([]commit.Operation, error) {
	ctx, cancel := Bounded(ctx)
	defer cancel()

	var ops []commit.Operation
	request := changesRequest{ticket: c.ticket, variable: wanted.variable, family: wanted.family}
	size := 0
	for {
		page, err := c.request(ctx, &request)
		if err != nil {
			// WithoutFate removes the text of wire.ErrNotExecuted or wire.ErrUnknown, because this error states its own outcome.
			return nil, fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), wire.ErrAborted)
		}

		for _, o := range page.ops {
			size += sizeID(o.Variable) + len(o.Op)
		}
		if size > maxFetchBytes {
			return nil, errChangesTooLarge
		}

		ops = append(ops, page.ops...)
		if !page.more || len(page.ops) == 0 {
			return ops, nil
		}
		request.from = ops[len(ops)-1].Order + 1
	}
}

func (c *callerChanges) request(ctx context.Context, request *changesRequest) (page changesReply, err error) {
	node := c.router.Peers.Node
	payload := putChangesRequest(nil, request)

	var reply []byte
	if c.addr == node.Addr() { // This silo has made the call itself, on behalf of a session.
		reply, err = c.router.ServeChanges(ctx, payload)
	} else {
		reply, err = node.Request(ctx, c.addr, ServiceChanges, payload)
	}
	if err != nil {
		return page, err
	}

	err = consumeChangesReply(reply, &page)
	return page, err
}
