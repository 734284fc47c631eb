package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// This file has both sides of joining. The new store calls Join, which sends an Application (a join request) to the leader
// through a seed (the address of any silo). The leader answers in Group.Admit. The pure functions nextJoinStep and
// decideAdmission hold the rules of the two sides. The new store takes two steps, and makes each durable before others can see
// it:
//
//  1. The leader of a cluster has answered, and does not know the store: the
//     store promises to be a member of that cluster and of no other.
//  2. The store applies the log entry that adds it, and is a member.
//
// A leader adds only stores that have made the promise to its own cluster, so no store is a member of two. A store records that
// its log is not empty (storeState.Begun) before it acknowledges the entry that adds it, and becomes a voter only after that. So a
// voter without that record was restored from an older copy. It has forgotten what it acknowledged and whom it voted for, and
// must never vote again.

// Application is the join request that a store sends to the leader.
type Application struct {
	Server
	// ClusterID is the cluster that the store has promised to belong to. It is empty before the promise, and the request is then
	// only a query.
	ClusterID string `json:"cluster,omitempty"`
	// Begun is set if the store remembers that its log is not empty, and Joined if it remembers that it has been a member.
	Begun  bool `json:"begun,omitempty"`
	Joined bool `json:"joined,omitempty"`
	// Format is the newest entry format that the store's build knows. It is 0 for builds that do not report it, which know format
	// 1.
	Format int `json:"format,omitempty"`
	// Settings are the settings that all stores of a cluster must share: see [Store.Settle].
	Settings string `json:"settings,omitempty"`
}

// Admission is the leader's response to an Application (a join request).
type Admission struct {
	ClusterID string `json:"cluster"`
	// Standing is the store's membership status. It is Waiting if the store is not a member.
	Standing Standing `json:"standing"`
	// Settings are the settings of the leader's store.
	Settings string `json:"settings,omitempty"`
}

// EncodeApplication encodes a join request for sending to the leader.
func EncodeApplication(a Application) ([]byte, error) { return json.Marshal(a) }

// DecodeApplication decodes the output of EncodeApplication. The input may be untrusted.
func DecodeApplication(data []byte) (Application, error) {
	var a Application
	if err := decodeMessage(data, &a); err != nil {
		return Application{}, fmt.Errorf("consensus: join request: %w", err)
	}
	if a.ID == "" || len(a.ID) > maxStoreID || a.Addr == "" {
		return Application{}, fmt.Errorf("consensus: join request: no id of at most %d bytes, or no address", maxStoreID)
	}

	return a, nil
}

// EncodeAdmission encodes the leader's response for sending to the joining store.
func EncodeAdmission(a Admission) ([]byte, error) { return json.Marshal(a) }

// DecodeAdmission decodes the output of EncodeAdmission. The input may be untrusted.
func DecodeAdmission(data []byte) (Admission, error) {
	var a Admission
	if err := decodeMessage(data, &a); err != nil {
		return Admission{}, fmt.Errorf("consensus: admission of a store: %w", err)
	}
	if a.ClusterID == "" || len(a.ClusterID) > maxClusterID || a.Standing > Removed {
		return Admission{}, errors.New("consensus: admission of a store: no cluster id, or an unknown membership status")
	}

	return a, nil
}

func decodeMessage(data []byte, dest any) error {
	if len(data) > maxStoreFileSize {
		return fmt.Errorf("%d bytes", len(data))
	}

	d := json.NewDecoder(strings.NewReader(string(data)))
	if err := d.Decode(dest); err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("bytes after its end")
	}

	return nil
}

// NotJoined reports why this store is not a member yet. It wraps the context's error.
type NotJoined struct {
	Reasons map[string]string // by seed
	Cause   error
}

func (e *NotJoined) Error() string {
	var parts []string
	for seed, reason := range e.Reasons {
		parts = append(parts, seed+" "+reason)
	}

	slices.Sort(parts)
	return fmt.Sprintf("no cluster has been joined: %s (%v)", strings.Join(parts, "; "), e.Cause)
}

func (e *NotJoined) Unwrap() error { return e.Cause }

// Join makes the store a nonvoting member of the cluster that the seeds belong to, and returns the cluster's id. Then open a
// Group with that id, without Config.Founders and with the store as Config.Identity. addr is where this replica will accept
// connections. If the store is already a member, including an initial member, Join returns at once without contacting any seed.
//
// sendRequest sends the join request through the silo at seed to the leader of its cluster, and returns the result of
// [Group.Admit] there. Join tries the seeds in turn until ctx ends, and then returns *NotJoined; one reachable seed is enough.
// Errors that waiting would not resolve are returned at once: *ForeignStore if the store cannot belong to a seed's cluster,
// *StoreRemoved if the store is no longer a member, and *AddressTaken and *BadChange if sendRequest returns them. A crash at any
// point is safe; call Join again.
func Join(ctx context.Context, store *Store, addr string, seeds []string,
	sendRequest func(ctx context.Context, seed string, a Application) (Admission, error)) (string, error) {
	if len(seeds) == 0 {
		return "", errors.New("consensus: no seeds through which to join a cluster")
	}

	for reasons := map[string]string{}; ; {
		for _, seed := range seeds {
			cluster, reason, err := store.requestJoinVia(ctx, seed, addr, sendRequest)
			if cluster != "" || err != nil {
				return cluster, err
			}

			if reasons[seed] == "" || ctx.Err() == nil { // an attempt that ctx interrupted would hide the real reason
				reasons[seed] = reason
			}
		}

		if !backoff.Sleep(ctx, askInterval) {
			return "", &NotJoined{Reasons: reasons, Cause: ctx.Err()}
		}
	}
}

// requestJoinVia sends the join request through one seed, and takes the steps that the responses allow. It returns one of three
// things: the cluster's id, a reason to try another seed or to retry, or a final error.
func (s *Store) requestJoinVia(ctx context.Context, seed, addr string,
	sendRequest func(context.Context, string, Application) (Admission, error)) (cluster, reason string, err error) {
	for {
		own := s.currentState()
		switch {
		case own.Removed:
			return "", "", &StoreRemoved{StoreID: own.StoreID, ClusterID: own.ClusterID}
		case own.ClusterID != "":
			return own.ClusterID, "", nil
		}

		attemptCtx, cancel := context.WithTimeout(ctx, joinRequestTimeout)
		admission, err := sendRequest(attemptCtx, seed, s.Application(addr))
		cancel()

		if errors.As(err, new(*AddressTaken)) || errors.As(err, new(*BadChange)) {
			return "", "", err
		}
		if err != nil {
			return "", fmt.Sprintf("did not admit it (%v)", err), nil
		}

		next, err := nextJoinStep(own, seed, admission)
		if err != nil {
			return "", "", err
		}

		switch next {
		case joinOpen:
			return admission.ClusterID, "", nil
		case joinWait:
			return "", "has not added it yet", nil
		}

		if err := s.update(func(st *storeState) { st.Joining = admission.ClusterID }); err != nil {
			return "", "", err
		}
	}
}

// joinRequestTimeout bounds one join request, for which the leader logs an entry and a membership change.
const joinRequestTimeout = 5 * time.Second

// Application returns the store's join request, with its current address addr. Also send it to [Group.Admit] when a member has
// moved.
func (s *Store) Application(addr string) Application {
	own := s.currentState()
	return Application{
		Server:    Server{ID: own.StoreID, Addr: addr},
		ClusterID: own.cluster(),
		Begun:     own.Begun,
		Joined:    own.ClusterID != "",
		Settings:  own.Settings,
	}
}

type joinStep int

const (
	joinWait    joinStep = iota // ask again later
	joinPromise                 // promise to join the cluster
	joinOpen                    // the store was added, and may open its group
)

// joinSwitches disables individual rules of nextJoinStep, for the test that shows that each rule is needed.
type joinSwitches struct {
	promises faults.Switch // a store joins only the cluster that it has promised to join
	copies   faults.Switch // a store that was restored from an older copy does not join
}

// nextJoinStep decides what a store that is not a member yet does with the leader's response. It is a pure function.
func nextJoinStep(own storeState, seed string, a Admission) (joinStep, error) {
	return joinSwitches{}.nextJoinStep(own, seed, a)
}

func (disabled joinSwitches) nextJoinStep(own storeState, seed string, a Admission) (joinStep, error) {
	foreign := &ForeignStore{StoreID: own.StoreID, Addr: seed, ClusterID: a.ClusterID}
	const restoredCopyReason = "it is a member there and does not remember it: " +
		"its data directory was restored from an older copy and must not vote; set the copy aside, remove the member (siloctl remove), " +
		"and join with a new directory"
	switch {
	case own.Promise != nil:
		foreign.Reason = "it has promised to bootstrap another"
	case own.Joining != "" && own.Joining != a.ClusterID && !disabled.promises.On():
		foreign.Reason = "it has promised to join cluster " + own.Joining
	case a.Settings != own.Settings:
		return joinWait, &OtherSettings{Addr: seed, Given: own.Settings, Theirs: a.Settings}
	case a.Standing == Removed:
		return joinWait, &StoreRemoved{StoreID: own.StoreID, ClusterID: a.ClusterID}
	// The cluster knows of a step that the store does not remember: its promise (step 1), or the entry that added it.
	case own.Joining == "" && a.Standing != Waiting && !disabled.copies.On(),
		a.Standing == Voter && !own.Begun && !disabled.copies.On():
		foreign.Reason = restoredCopyReason
	case own.Joining == "", own.Joining != a.ClusterID: // the second case arises only if a test has switched the rule off
		return joinPromise, nil
	case a.Standing == Waiting: // it has promised, and is not added yet
		return joinWait, nil
	default:
		return joinOpen, nil
	}

	return joinWait, foreign
}

// Admit handles the join request of a store that wants to join, or of a member that has moved. On a replica that is not the
// leader it fails with *NotLeader, which identifies the leader. A store that has promised to join this cluster is added as a
// nonvoter, or its address is updated. A store that has not promised only learns its current membership status. The caller must
// check that the store is authorized to join. Admit fails in the same ways as ReadIndex and Add, and the store then retries.
func (g *Group) Admit(ctx context.Context, a Application) (Admission, error) {
	settings := ""
	if g.cfg.Identity != nil {
		settings = g.cfg.Identity.currentState().Settings
	}

	for {
		if err := g.Barrier(ctx); err != nil {
			return Admission{}, err
		}

		members, _ := g.Members()
		status, add := decideAdmission(a, g.cfg.ClusterID, members)
		if add && a.Settings == settings {
			err := g.Add(ctx, a.Server, members.Version)
			if errors.As(err, new(*MembersChanged)) {
				continue // the barrier of the next iteration comes after that change
			}
			if err != nil {
				return Admission{}, err
			}
		}

		return Admission{ClusterID: g.cfg.ClusterID, Standing: status, Settings: settings}, nil
	}
}

// decideAdmission returns the membership status to report to a store that sends a join request, and whether the store must first
// be added or have its address updated. It is a pure function.
func decideAdmission(a Application, cluster string, members Members) (status Standing, add bool) {
	m, member := members.Find(a.ID)
	status = statusIn(members, a.ID)
	switch {
	case a.ClusterID != cluster: // it is only querying, or belongs to another cluster and will see that in the response
		return status, false
	case !member && a.Joined: // it has been a member, and removal is final
		return Removed, false
	case !member:
		return Nonvoter, true
	case m.Voter && !a.Begun: // it was restored from an older copy, which its nextJoinStep will reject
		return status, false
	}

	return status, m.Addr != a.Addr
}
