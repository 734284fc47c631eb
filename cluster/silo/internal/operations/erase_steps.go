package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// This file sends the steps of the erasures that a silo drives itself: those of other regions, and those of deleted accounts.
// A request has either ForRegion or ForAccounts. An erasure removes some keys from the cluster, down to the bytes on its disks.
// The field Remains of a step's reply describes the data that the step could not erase.

// stepAtAll runs a step on one silo after the other, and returns their answers, keyed by store.
func (s *Admin) stepAtAll(ctx context.Context, r records.Request) (map[string]records.Erased, error) {
	all := map[string]records.Erased{}
	for store, addr := range (&erasure{Admin: s}).storeAddrs() {
		done, err := s.stepAt(ctx, addr, r)
		switch {
		case err != nil:
			return nil, fmt.Errorf("silo %s: %w", addr, err)
		case done.Store != store:
			return nil, fmt.Errorf("silo %s: its previous store %s is still a member", addr, store)
		case len(done.Remains) > 0:
			return nil, errors.New(strings.Join(done.Remains, "; "))
		}

		all[store] = done
	}

	return all, nil
}

// stepAt runs one step on the silo at addr. The error may be a permanentError, or a redirectError that names another silo.
func (s *Admin) stepAt(ctx context.Context, addr string, r records.Request) (records.Erased, error) {
	step := r.ForRegion
	timeout := link.DefaultTimeout
	if r.ForAccounts != nil {
		step = r.ForAccounts.Step
	}
	if step == records.StepPurge || step == records.StepLogins || step == records.StepSweep {
		timeout = purgeTimeout
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	if addr == s.Self.Addr {
		reply, err := s.answerRecords(ctx, actor.Peer{Addr: addr, Silo: true}, r)
		if err != nil {
			return records.Erased{}, err
		}
		return *reply.Erased, nil
	}

	request, _ := json.Marshal(r) // strings and bytes always encode
	var reply records.Reply
	b, err := s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceRecords, request)
	if err == nil {
		err = json.Unmarshal(b, &reply)
	}

	switch {
	case err != nil:
		return records.Erased{}, err
	case reply.Elsewhere != "":
		return records.Erased{}, redirectError(reply.Elsewhere)
	case reply.Refusal != "":
		return records.Erased{}, permanentError{errors.New(reply.Refusal)}
	case reply.Status == link.AdminDenied || reply.Erased == nil:
		return records.Erased{}, errors.New(cmp.Or(reply.Detail, "its release cannot make this erasure. Finish the upgrade"))
	}

	return *reply.Erased, nil
}
