package host

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Other silos and clients reach a host through ServeRequest and ServeNotify. serve passes each request to the part that answers
// it. The functions that take a payload let a silo inspect a request before the host gets it.

// ServeRequest is the handler of the transport Requests. It answers a request of another silo's host, or of a Client; for a
// Client, from is "". A failure is encoded in the answer, so that it keeps its type. The error is always nil.
func (h *Host) ServeRequest(ctx context.Context, from view.SiloID, payload []byte) ([]byte, error) {
	// If the request has a dependency vector (type Seen), the reply gets one too.
	hasSeen, err := h.dependencies.mergeSeen(from, payload)
	// A host whose directory is not verified yet still answers opLost, which reveals no variable and on which devices depend.
	if err != nil && (err != errUnverified || peekOp(payload) != opLost) {
		return Refused(err), nil
	}

	r, err := decodeRequest(payload)
	var answer reply
	if err == nil {
		answer, err = h.serve(ctx, from, r)
		err = firstError(h.placement.Load().checkEpoch(r), err) // checked afterwards, because a write must be logged before the replicas change
	}

	if err == nil && r.op != opMutate {
		err = h.table.err() // a variable that could not be read from the store appeared to be empty
	}
	if err == nil && (r.op == opMissingChanges || r.op == opSubscription || r.op == opPrefix) {
		err = h.cfg.checkLiveMember(from) // checked last, because the request may have waited
	}
	if err != nil {
		answer = reply{err: err}
	}

	b := answer.append(nil)
	if hasSeen {
		b = h.dependencies.withSeenFor(r.op, b, from)
	}

	return b, nil
}

// Fetches reports whether a request asks for the values or keys of variables, to serve a caller. A handover makes no such request.
func Fetches(payload []byte) bool {
	r, err := decodeRequest(payload)
	if err != nil {
		return false
	}

	switch r.op {
	case opRead, opReadForExport, opPollChanges, opKeys, opHashes, opPrepare, opCompareHash, opSince:
		return true
	}

	return false
}

// Written returns the variable that a request would write. The result is zero for requests that write no variable, and for
// payloads that are not a request.
func Written(payload []byte) wire.ID {
	if r, err := decodeRequest(payload); err == nil && r.op == opMutate {
		return wire.NewID(r.kind, r.key)
	}
	return wire.ID{}
}

// Read returns the variable that a request would read. If the request lists keys or hashes, id has only the kind, and keys is
// set. prepares is set if the request prepares a write. For writes, and for payloads that are not a request, all results are
// zero.
func Read(payload []byte) (id wire.ID, keys, prepares bool) {
	r, err := decodeRequest(payload)
	switch {
	case err != nil || r.op == opMutate:
		return wire.ID{}, false, false
	case r.op == opKeys || r.op == opHashes:
		return wire.NewID(r.kind, ""), true, false
	}

	return wire.NewID(r.kind, r.key), false, r.op == opPrepare
}

// Operation returns the operation of a request that writes a variable, or prepares a write.
func Operation(payload []byte) []byte {
	r, _ := decodeRequest(payload) // an invalid request has no operation
	return r.body
}

// Waits reports whether a request waits for the next change of a variable. For an untrusted user, its reply is small.
func Waits(payload []byte) bool {
	r, err := decodeRequest(payload)
	return err == nil && r.op == opPollChanges && !r.pages
}

// Refused encodes a reply that carries err.
func Refused(err error) []byte { return reply{err: err}.append(nil) }

// serve dispatches a request: first those that need no kind, then those about a kind, then those about one variable.
// message.go lists the operations.
func (h *Host) serve(ctx context.Context, from view.SiloID, r request) (reply, error) {
	if from == "" && (r.grant != view.Grant{} || r.catchUp != wire.One) {
		return reply{}, fmt.Errorf("request %d to a host of variables: %w: only members of the cluster run processes", r.op, wire.ErrNotExecuted)
	}

	switch r.op {
	case opFollowing, opCompareHash, opDiffer, opConfirmStamps, opBorrow, opMissingChanges, opSubscription, opAudit,
		opAuditOne, opRepair, opLost, opAdmit, opPrefix, opReadForExport, opApplied, opReplicaHashes:
		if from == "" {
			return reply{}, fmt.Errorf("request %d to a host of variables: %w: only silos make it", r.op, wire.ErrUnsupported)
		}
	}

	switch r.op {
	case opFollowing:
		h.placer.onFollowing(from, followingOf(r))
		return reply{}, nil
	case opConfirmStamps:
		h.sessions.onConfirmStamps(from, r)
		return reply{}, nil
	case opReplicaHashes:
		return h.catchUp.serveReplicaHashes(ctx, from, r)
	case opDiffer:
		return h.exchange.serveDiffer(ctx, r)
	case opAudit, opAuditOne, opRepair:
		return h.auditor.serve(ctx, r)
	case opLost:
		return reply{more: slices.ContainsFunc(r.stamps, h.progress.hasLost)}, nil
	case opApplied:
		return reply{}, h.awaitLedger(ctx, r.applied)
	case opSubscription:
		return h.subscribers.serveSubscription(ctx, r)
	}

	k, err := kindOf(h.cfg.Kinds, r.kind)
	if err != nil {
		return reply{}, fmt.Errorf("silo %s: %w", h.cfg.Self, err)
	}
	if r.op == opSendStates {
		return reply{}, h.exchange.serveSendStates(ctx, from, k, r)
	}
	if r.op == opPrefix {
		return h.subscribers.servePrefix(ctx, k, r)
	}
	if r.op == opMissingChanges {
		return h.subscribers.serveMissingChanges(ctx, k, r)
	}

	if r.op == opKeys {
		if err := h.awaitRegion(ctx, k, wire.NewID(r.kind, ""), guarantees{stamps: r.stamps}); err != nil {
			return reply{}, err
		}
		if err := h.awaitListing(ctx, r); err != nil {
			return reply{}, err
		}
	}

	if r.op == opKeys || r.op == opHashes {
		l := keyListing
		if r.op == opHashes {
			l = hashListing
		}

		// Listings of keys include the variables that are being handed over. Listings of hashes do so only if the request has the
		// level All.
		l = h.lister.restrictToHeld(l, k, r.kind, r.op == opKeys || r.level == wire.All)
		return l.page(h.table, r, h.cfg.Limit), nil
	}

	id := wire.NewID(r.kind, r.key)
	if r.op == opAllHashes || r.op == opSince || r.op == opSinceMany {
		switch {
		case from == "":
			return reply{}, fmt.Errorf("variable %v: only silos may catch up with silos: %w", id, wire.ErrNotExecuted)
		case r.op == opAllHashes:
			return h.catchUp.serveAllHashes(ctx, r)
		case r.op == opSinceMany:
			return h.catchUp.serveSinceMany(ctx, from, k, r)
		}

		return h.replicator.serveSince(from, id, r.body)
	}

	placement := h.placer.placementFor(k, id)
	// Another silo is sending a variable to this one. It is accepted if this silo holds the variable or is catching up with it,
	// or if the sender is leaving and may have no other receiver.
	if (r.op == opDigest || r.op == opSendDelta) && from != "" && (placement.accepts(k, id) || placement.isLeaving(from)) {
		if r.op == opSendDelta {
			return reply{}, h.exchange.logDelta(ctx, from, k, id, r.body)
		}

		var digest []byte
		if v := h.table.peek(id); v != nil {
			digest = v.Digest()
		}

		return boundedReply(id, digest, h.cfg.RepairLimit)
	}

	switch t := (target{placement, k, id}); r.op {
	case opDigest, opSendDelta:
		return reply{}, fmt.Errorf("variable %v: only silos may hand it over, and only to its replicas: %w", id, wire.ErrNotExecuted)
	case opCompareHash:
		return h.serveCompareHash(ctx, t, r)
	case opBorrow:
		return h.rightsManager.lend(ctx, from, t, r)
	case opMutate, opPrepare, opRead, opReadForExport, opPollChanges, opAdmit:
		// An older client is not aware of zones, and may ask a silo that is not a replica: see serve_proxy.go.
		if from == "" && h.cfg.isProxy(t) {
			return h.serveAsProxy(ctx, t, r)
		}
		return h.serveApplication(ctx, t, r)
	}

	return reply{}, fmt.Errorf("request %d to a host of variables: %w: this silo's release does not know it", r.op, wire.ErrUnsupported)
}

// serveApplication answers a read or a write of an application, if this silo serves the variable.
func (h *Host) serveApplication(ctx context.Context, t target, r request) (reply, error) {
	// A retried write is served even by a silo that has ceased to be a replica.
	isRetry := r.op == opMutate && r.again && r.once != "" && t.placement.view != nil // no other silo has recorded its idempotency id
	if err := h.placer.checkServes(t); err != nil && !isRetry {
		return reply{}, err
	}
	return h.answerApplication(ctx, t, r)
}

// answerApplication answers a read or a write of an application, whether or not this silo is a replica.
func (h *Host) answerApplication(ctx context.Context, t target, r request) (answer reply, err error) {
	if r.isUntrusted {
		ctx = context.WithValue(ctx, untrustedKey{}, true)
	}

	var position uint64
	var stamps []wire.Stamp
	switch r.op {
	case opPollChanges:
		return h.pollWithPending(ctx, t, r, func() (reply, error) { return h.watchBuffers.servePollChanges(ctx, t.id, r) })
	case opAdmit:
		return h.admitHere(ctx, t, r)
	case opMutate:
		if r.required == 0 { // otherwise writeWithGuarantees waits
			h.position.await(ctx, r.applied)
		}

		// A writer that may not read must neither learn a hash from its session's stamps nor test a guessed one: see Config.BlindWriters.
		h.cfg.hideHashes(r.stamps)
		stamps, err = h.writeWithGuarantees(ctx, t, r.guarantees, r.body)
		h.cfg.hideHashes(stamps)

		if t.kind.Global {
			position = h.remote.recent.positionOf(t.id)
		}
	case opPrepare:
		if err := h.requirePosition(ctx, t, r.required); err != nil {
			return reply{}, err
		}

		var prepared []byte
		prepared, position, err = h.prepareHere(ctx, t.kind, t.id, r.body, r.applied)
		if err == nil {
			answer, err = boundedReply(t.id, prepared, h.cfg.Limit)
		}
	case opRead:
		stamps, position, err = h.readWithGuarantees(ctx, t, r.guarantees, r.applied, func() (err error) {
			if !r.positionOnly {
				answer, err = h.pagedReads.read(t.kind, t.id, r)
			}
			return err
		})
	case opReadForExport:
		if err := h.awaitApplied(ctx, t.id, r.applied); err != nil {
			return reply{}, err
		}
		if err := h.placer.checkStillServes(t.kind, t.id); err != nil {
			return reply{}, err
		}
		if err := h.fetchCommitted(ctx, t); err != nil {
			return reply{}, err
		}

		answer, err = h.pagedReads.read(t.kind, t.id, r)
	}

	answer.at = position
	answer.stamps = stamps
	return answer, err
}

// boundedReply returns a reply that carries body, or an error if it does not fit into a message of limit bytes.
func boundedReply(id wire.ID, body []byte, limit int) (reply, error) {
	limit -= messageOverhead
	if len(body) > limit {
		return reply{}, fmt.Errorf("variable %v: %w: %d bytes, the limit of a message is %d: read it on a silo that is a replica, or split it",
			id, wire.ErrTooLarge, len(body), limit)
	}

	return reply{body: body}, nil
}

// ServeNotify is the handler of the transport Replicas. It receives a message from another silo's host. It does not block on the
// disk or the network, and it retains payload.
func (h *Host) ServeNotify(from view.SiloID, incarnation uint64, payload []byte) {
	if _, err := h.dependencies.mergeSeen(from, payload); err == nil {
		h.replicator.receive(from, incarnation, payload)
	}
}
