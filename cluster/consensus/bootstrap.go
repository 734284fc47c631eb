package consensus

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// Found bootstraps a cluster from empty stores. Each initial member calls it at startup, and it polls the others for their
// Answer. A store takes two steps, and makes each durable before it shows in the store's own Answer:
//
//  1. Once every address in the list has answered with the same list and a store that has no cluster yet, the store promises to
//     bootstrap with exactly those stores.
//  2. Once all of them have made the same promise, the store is bootstrapped.
//
// A promise is never withdrawn. If a directory is lost midway, its replacement has a new id, and finds the others bound to the
// old id. So no second cluster can be bootstrapped beside one that may already exist. At worst, bootstrapping stops with an error
// that identifies the lost directory. The cluster's id is a hash of the initial members, so they all compute the same id.

// Answer is the state that a store reports to other stores that want to bootstrap a cluster. Its Founding is the result of the
// bootstrap: the cluster's id, and the initial members (Founders).
type Answer struct {
	StoreID string   `json:"store"`
	Addrs   []string `json:"addrs,omitempty"` // the list that it was started with; nil while it starts
	Promise []Server `json:"promise,omitempty"`
	Joining string   `json:"joining,omitempty"` // the cluster that it joins or joined, see Join
	Founding
	Settings string `json:"settings,omitempty"` // the settings that all stores of a cluster must share: see Store.Settle
}

// Answer describes this store for stores that are bootstrapping. Serve it for as long as the silo runs, because an initial member
// that starts late needs it too.
func (s *Store) Answer() Answer {
	s.mu.Lock()
	defer s.mu.Unlock()

	return Answer{
		StoreID: s.state.StoreID, Addrs: slices.Clone(s.addrs), Promise: slices.Clone(s.state.Promise), Joining: s.state.Joining,
		Founding: Founding{ClusterID: s.state.ClusterID, Founders: slices.Clone(s.state.Founders)}, Settings: s.state.Settings,
	}
}

// EncodeAnswer encodes an answer for sending to another silo.
func EncodeAnswer(a Answer) ([]byte, error) { return json.Marshal(a) }

// DecodeAnswer decodes the output of EncodeAnswer. The input may be untrusted.
func DecodeAnswer(data []byte) (Answer, error) {
	var a Answer
	if len(data) > maxStoreFileSize {
		return a, fmt.Errorf("consensus: answer of %d bytes", len(data))
	}

	d := json.NewDecoder(strings.NewReader(string(data)))
	if err := d.Decode(&a); err != nil {
		return Answer{}, fmt.Errorf("consensus: answer of a store: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) || a.StoreID == "" {
		return Answer{}, errors.New("consensus: answer of a store: incomplete, or bytes after its end")
	}

	return a, nil
}

// NotFounded reports why the cluster is not bootstrapped yet. It wraps the context's error.
type NotFounded struct {
	Reasons map[string]string // by address
	Cause   error
}

func (e *NotFounded) Error() string {
	var parts []string
	for addr, reason := range e.Reasons {
		parts = append(parts, addr+" "+reason)
	}

	slices.Sort(parts)
	return fmt.Sprintf("the cluster is not bootstrapped: %s (%v)", strings.Join(parts, "; "), e.Cause)
}

func (e *NotFounded) Unwrap() error { return e.Cause }

// ForeignStore reports that this store cannot be a member of the cluster at an address.
type ForeignStore struct {
	StoreID   string // the id of this store
	Addr      string // the address that answered
	ClusterID string // the id of the cluster at Addr
	Reason    string
	// Late is set if that cluster was bootstrapped without this store, which may [Join] it.
	Late bool
}

func (e *ForeignStore) Error() string {
	return fmt.Sprintf("store %s cannot be a member of cluster %s as found at %s: %s", e.StoreID, e.ClusterID, e.Addr, e.Reason)
}

// WrongList reports that an address list is invalid, or that the store was bootstrapped with different addresses.
type WrongList struct {
	Addrs  []string
	Reason string
}

func (e *WrongList) Error() string {
	return fmt.Sprintf("address list %v: %s", e.Addrs, e.Reason)
}

const (
	askTimeout  = time.Second
	askInterval = 50 * time.Millisecond
)

// Found bootstraps the cluster of addrs, with the store as an initial member, and returns the initial members and the cluster's
// id. If the store is already bootstrapped, it returns the earlier result. self is this silo's own address as it appears in the
// list; the order of the list does not matter. ask fetches the Answer of the store at an address, and is called from several
// goroutines. A list with one address is bootstrapped at once.
//
// Found keeps polling until ctx ends, and then returns *NotFounded. It returns *ForeignStore, *WrongList and *OtherSettings at
// once, because waiting would not resolve them. A crash at any point is safe; call Found again. Found is only for initial
// members. A store that is already bootstrapped needs no list (see [Store.Founded]), and a store that is joining or has joined is
// refused with *ForeignStore.
func Found(ctx context.Context, store *Store, self string, addrs []string,
	ask func(ctx context.Context, addr string) (Answer, error)) ([]Server, string, error) {
	list, err := normalizeAddrs(self, addrs)
	if err != nil {
		return nil, "", err
	}
	if own := store.currentState(); own.Joining != "" {
		return nil, "", &ForeignStore{
			StoreID:   own.StoreID,
			Addr:      self,
			ClusterID: own.Joining,
			Reason:    "it has promised to join that cluster, and cannot bootstrap one",
		}
	}

	if f, ok := store.Founded(); ok {
		if !slices.Equal(list, addressesOf(f.Founders)) {
			return nil, "", &WrongList{
				Addrs: list,
				Reason: fmt.Sprintf("cluster %s was bootstrapped with %v; an initial member that moved, or whose cluster has other members by now, "+
					"opens its group without bootstrapping again", f.ClusterID, addressesOf(f.Founders)),
			}
		}

		store.setAddrs(list)
		return f.Founders, f.ClusterID, nil
	}

	store.setAddrs(list)
	var lastReasons map[string]string // from the last poll that ctx did not interrupt, or from the first poll
	for {
		answers, askErrs := askAll(ctx, store, self, list, ask)
		step, reasons, err := nextBootstrapStep(self, list, answers)
		if err != nil {
			return nil, "", err
		}

		for addr, err := range askErrs {
			reasons[addr] = fmt.Sprintf("did not answer (%v)", err)
		}

		if len(lastReasons) == 0 || ctx.Err() == nil {
			lastReasons = reasons
		}

		switch step.kind {
		case stepPromise:
			if err := store.savePromise(step.members); err != nil {
				return nil, "", err
			}
			continue
		case stepBootstrap:
			f := Founding{ClusterID: clusterIDOf(step.members), Founders: step.members}
			if err := store.saveBootstrap(f); err != nil {
				return nil, "", err
			}
			return f.Founders, f.ClusterID, nil
		}

		if !backoff.Sleep(ctx, askInterval) {
			return nil, "", &NotFounded{Reasons: lastReasons, Cause: ctx.Err()}
		}
	}
}

// CheckList validates a silo's list of cluster addresses without contacting them. It returns a *WrongList, or nil.
func CheckList(self string, addrs []string) error {
	_, err := normalizeAddrs(self, addrs)
	return err
}

func normalizeAddrs(self string, addrs []string) ([]string, error) {
	list := slices.Clone(addrs)
	slices.Sort(list)
	if len(slices.Compact(slices.Clone(list))) != len(list) {
		return nil, &WrongList{Addrs: addrs, Reason: "it names an address twice"}
	}
	if !slices.Contains(list, self) {
		return nil, &WrongList{Addrs: addrs, Reason: fmt.Sprintf("it lacks this silo's own address %s", self)}
	}
	if slices.Contains(list, "") {
		return nil, &WrongList{Addrs: addrs, Reason: "it holds an empty address"}
	}

	return list, nil
}

func addressesOf(servers []Server) []string {
	var out []string
	for _, s := range servers {
		out = append(out, s.Addr)
	}

	slices.Sort(out)
	return out
}

func (s *Store) setAddrs(list []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addrs = list
}

func (s *Store) savePromise(members []Server) error {
	return s.update(func(st *storeState) { st.Promise = members })
}

func (s *Store) saveBootstrap(f Founding) error {
	return s.update(func(st *storeState) { st.Founding = f })
}

// askAll asks all other addresses in parallel. It returns the answers, with the store's own, and the errors, by address.
func askAll(ctx context.Context, store *Store, self string, list []string,
	ask func(context.Context, string) (Answer, error)) (map[string]Answer, map[string]error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	var (
		mu      sync.Mutex
		wg      sync.WaitGroup
		answers = map[string]Answer{self: store.Answer()}
		askErrs = map[string]error{}
	)

	for _, addr := range list {
		if addr == self {
			continue
		}

		wg.Go(func() {
			a, err := ask(ctx, addr)
			mu.Lock()
			defer mu.Unlock()

			if err != nil {
				askErrs[addr] = err
				return
			}

			answers[addr] = a
		})
	}

	wg.Wait()
	return answers, askErrs
}

type stepKind int

const (
	stepWait stepKind = iota
	stepPromise
	stepBootstrap
)

type step struct {
	kind    stepKind
	members []Server // sorted by id
}

// bootstrapSwitches disables individual rules of nextBootstrapStep, for the test that shows that each rule is needed.
type bootstrapSwitches struct {
	promises   faults.Switch // a store bootstraps only after all have made the same promise
	waitForAll faults.Switch // a store waits until every address has answered
}

// nextBootstrapStep returns the next step of the store at self, given the answers of the stores in the list, its own included. It is
// pure. While the store must wait, the map has the reasons by address. An error is final.
func nextBootstrapStep(self string, list []string, answers map[string]Answer) (step, map[string]string, error) {
	return bootstrapSwitches{}.nextBootstrapStep(self, list, answers)
}

func (disabled bootstrapSwitches) nextBootstrapStep(self string, list []string, answers map[string]Answer) (step, map[string]string, error) {
	reasons := map[string]string{}
	own := answers[self]
	bootstrapped, err := bootstrappedByOthers(self, own, list, answers)
	if err != nil || bootstrapped != nil {
		return step{kind: stepBootstrap, members: bootstrapped}, reasons, err
	}

	var members []Server
	addrOf := map[string]string{} // store id → address
	for _, addr := range list {
		a, ok := answers[addr]
		if !ok {
			if !disabled.waitForAll.On() {
				reasons[addr] = "did not answer"
			}
			continue
		}

		if other, duplicate := addrOf[a.StoreID]; duplicate {
			return step{}, nil, &WrongList{
				Addrs:  list,
				Reason: fmt.Sprintf("%s and %s are the same store %s: one address by two names, or a data directory that was copied", other, addr, a.StoreID),
			}
		}

		addrOf[a.StoreID] = addr
		members = append(members, Server{ID: a.StoreID, Addr: addr})

		switch {
		case a.Joining != "":
			reasons[addr] = fmt.Sprintf("joins cluster %s and cannot bootstrap one", a.Joining)
		case a.Addrs == nil:
			reasons[addr] = "is starting"
		case !slices.Equal(sortedStrings(a.Addrs), list):
			reasons[addr] = fmt.Sprintf("was started with another list: %v", a.Addrs)
		case a.Settings != own.Settings:
			return step{}, nil, &OtherSettings{Addr: addr, Given: own.Settings, Theirs: a.Settings}
		}
	}

	if len(reasons) > 0 {
		return step{}, reasons, nil
	}

	members = sortedByID(members)
	if disabled.promises.On() {
		return step{kind: stepBootstrap, members: members}, reasons, nil
	}

	for _, addr := range list {
		if p := answers[addr].Promise; p != nil && !slices.Equal(p, members) {
			reasons[addr] = fmt.Sprintf("has promised to bootstrap with %s; a data directory was lost since: give all silos new directories, "+
				"nothing has been stored in these yet", missingFrom(p, members))
		}
	}

	if len(reasons) > 0 {
		return step{}, reasons, nil
	}
	if own.Promise == nil {
		return step{kind: stepPromise, members: members}, reasons, nil
	}

	for _, addr := range list {
		if answers[addr].Promise == nil {
			reasons[addr] = "has not promised yet"
		}
	}

	if len(reasons) > 0 {
		return step{}, reasons, nil
	}

	return step{kind: stepBootstrap, members: members}, reasons, nil
}

// bootstrappedByOthers examines the stores that already belong to a cluster. If they have bootstrapped it with this store, it
// returns the initial members, and this store follows without waiting for all answers, because no store bootstraps before all
// have promised. If the cluster is not this store's, it returns a *ForeignStore. If no store has a cluster, it returns nil.
func bootstrappedByOthers(self string, own Answer, list []string, answers map[string]Answer) ([]Server, error) {
	var members []Server
	for _, addr := range list {
		a, ok := answers[addr]
		if !ok || a.ClusterID == "" {
			continue
		}

		foreign := &ForeignStore{StoreID: own.StoreID, Addr: addr, ClusterID: a.ClusterID}
		switch {
		case a.Joining != "" && own.Promise != nil && a.ClusterID == clusterIDOf(own.Promise):
			continue // it has joined the cluster that this store promised to bootstrap; only initial members report the member list
		case a.Joining != "":
			foreign.Reason = "that cluster is already bootstrapped: join it"
			foreign.Late = true
		case a.ClusterID != clusterIDOf(a.Founders):
			foreign.Reason = "its id does not match its initial members; the answer is damaged or not genuine"
		case !slices.Contains(a.Founders, Server{ID: own.StoreID, Addr: self}):
			foreign.Reason = "this store is not one of its initial members. Either this silo's data directory was lost, " +
				"or its address list names another cluster. To be a member of it, this store must join it"
			foreign.Late = true
		case !slices.Equal(own.Promise, a.Founders):
			foreign.Reason = "this store is one of its initial members but does not remember it: " +
				"its data directory was restored from an older copy and must not vote; set the copy aside, and use the newest directory"
		default:
			members = a.Founders
			continue
		}

		return nil, foreign
	}

	return members, nil
}

func missingFrom(promised, current []Server) string {
	var missing []string
	for _, p := range promised {
		if !slices.Contains(current, p) {
			missing = append(missing, p.ID+" at "+p.Addr)
		}
	}

	return strings.Join(missing, ", ")
}

func sortedStrings(in []string) []string {
	out := slices.Clone(in)
	slices.Sort(out)
	return out
}

// clusterIDOf derives a cluster's id from its initial members. The result is the same on every silo.
func clusterIDOf(members []Server) string {
	h := sha256.New()
	for _, f := range sortedByID(members) {
		_, _ = fmt.Fprintf(h, "%q %q\n", f.ID, f.Addr)
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}
