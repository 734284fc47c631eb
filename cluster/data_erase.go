package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// Data.Erase drives an erasure from the administrator's process. Silos execute the steps, each of which can be repeated:
//
//  1. StepCheck, for each key: the silo that holds it reports whether it would delete it. Nothing is deleted unless all would.
//  2. StepFind, for each ledger: a replica lists the records of the keys, because the schemas may not name them all.
//  3. StepDelete, for each key, with the records that were found.
//  4. StepSweep removes the keys from the silos' own records, such as dead letters. It says which regions must confirm.
//  5. StepPurge, at each silo: the silo replaces the files that still have the deleted bytes.
//  6. StepRegions, after a global variable: a silo says which other regions have not confirmed yet.
//
// A silo that starts or fetches a ledger during the purge may get old files from a silo that has not purged yet. Each silo
// reports a generation (records.Erased.Stamp), which is a token that changes when the silo starts or fetches a ledger. So all
// generations are read (StepSurvey) before and after the purge, and the purge is repeated if one has changed. Anything that a
// step cannot erase is listed in Erasure.Remains, and the erasure continues. Despite its name, a records.Grain identifies a key
// of any kind, not only of a grain.

// ErrNotErased means that the keys are deleted, and that some files may still have their bytes. [Erasure.Remains] says which.
var ErrNotErased = errors.New("the keys are deleted, but not erased everywhere")

// EraseKey names a grain, a variable of a family, the run of a saga, a file, or the events of a key of a stream.
type EraseKey struct {
	Kind string // as [Catalog.Kind] takes it
	Key  string
}

// EraseOptions are the options of [Data.Erase].
type EraseOptions struct {
	// DropCalls also erases grains with durable calls that are pending or are dead letters. Those calls are never made.
	DropCalls bool
	// Progress, if set, is called with a description of each step before it begins.
	Progress func(step string)
	// Wait bounds the wait for other regions to confirm the erasure of global variables. Default: a minute.
	Wait time.Duration
}

// Erasure describes how far [Data.Erase] has come. It contains no key.
type Erasure struct {
	// Erased reports that no log, snapshot or database file of any silo has what the keys had stored.
	Erased bool `json:"erased"`
	// Deleted counts the records of each key, in their order. It is 0 for a key that had stored nothing.
	Deleted []int `json:"deleted"`
	// Letters counts the dead letters that were dropped.
	Letters int `json:"letters"`
	// Silos lists the silos that have replaced all their files.
	Silos []string `json:"silos"`
	// Remains says where bytes may be left, and what to do.
	Remains []string `json:"remains,omitempty"`
	// Regions is nil unless the cluster is linked with other regions, or was.
	Regions *RegionErasure `json:"regions,omitempty"`
}

// RegionErasure says what an erasure has done in other regions. It never touches their grains, or their variables that are not
// global: erase those in each region.
type RegionErasure struct {
	// Global reports whether a key belonged to a global variable. Otherwise nothing was done in other regions.
	Global bool     `json:"global"`
	Linked []string `json:"linked,omitempty"`
	// Unconfirmed lists the regions in Linked that have not confirmed that all their silos have replaced their files. They do
	// that automatically as soon as they can. [LinkReport.ErasureDue] shows when they have.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
	// The erasure does not reach the Removed regions. Destroy their directories and backups.
	Removed []string `json:"removed,omitempty"`
}

// Erase deletes everything that up to 256 grains, variables and finished runs have stored, and makes each silo replace the files
// that contained it. It returns nil when all silos have done so. After any error it can be repeated. It refuses unfinished runs
// and grains with pending durable calls before it deletes anything. The key of a variable cannot be used again. See docs/data.md
// for what it does not reach, such as backups.
//
// Keys are deleted one by one, and so are the grains.State fields and journals of each. No method runs. The following is deleted:
//
//   - Each txn.State, grains.State and journal of a grain, also in fields that the application has dropped.
//   - Its reminders, and the dead letters of its ticks and of events for it. The ledger refuses a dead letter that is still on
//     its way from a removed silo.
//   - With DropCalls: the durable calls that it keeps, and the dead letters of calls from or to it. Events that its transactions
//     have yet to publish count as calls.
//   - Its activation. Erase waits for the grain's turn, and OnDeactivate does not run.
//   - The answers that are kept for its idempotency keys, and its key and error in a migration that fails.
//   - A variable, with the records that processes over its family keep for its key, and what any process has recorded of its
//     assignments to it. Devices keep the key, so that no peer brings the variable back.
//   - The record of a finished run.
//   - A file, with the bytes of the files that it has replaced and of interrupted uploads.
//   - The events of a key of a stream, and their dead letters.
//   - All replies of transactions that the ledger keeps for retried calls, and all reasons why changes of devices were denied.
//     The ledger does not know whose data they contain.
//
// So a call that committed before the erasure and is repeated after it gets txn.ErrReplyLost. So does a repeated HTTP
// request to an erased grain, unless it had failed: then it gets a plain error that says so. None runs again. A device
// that has yet to learn of a denial gets grains.ErrDenied without the reason.
//
// An element that the application has removed from another variable is not erased. The ledger keeps the latest changes of
// transactions and devices until newer changes displace them.
//
// A global variable is erased in all linked regions, which also drop the replies that they keep for retried calls: see
// [RegionErasure].
//
// Each silo in turn rewrites the database files whose key ranges include the keys, and takes two snapshots of each ledger. For a
// variable it also rewrites the records of all processes. With several ledgers, a silo first fetches each ledger of which it was
// once a replica. Silos log each step with the kinds and the caller's address and name, and without the keys.
func (d *Data) Erase(ctx context.Context, keys []EraseKey, o EraseOptions) (Erasure, error) {
	e := eraseRun{Data: d, EraseOptions: o, Erasure: Erasure{Deleted: []int{}, Silos: []string{}}}
	err := e.check(ctx, keys)
	if err == nil {
		err = e.delete(ctx)
	}
	if err == nil {
		err = e.purge(ctx)
	}
	if err == nil && e.Regions != nil && e.Regions.Global {
		err = e.awaitRegions(ctx)
	}

	slices.Sort(e.Remains)
	e.Remains = slices.Compact(e.Remains)
	if err == nil && len(e.Remains) > 0 {
		err = fmt.Errorf("cluster: %w: %s", ErrNotErased, strings.Join(e.Remains, "; "))
	}

	e.Erased = err == nil
	return e.Erasure, err
}

// eraseRun is the state of one Erase call.
type eraseRun struct {
	*Data
	EraseOptions
	Erasure
	grains []records.Grain
}

func (e *eraseRun) reportProgress(format string, args ...any) {
	if e.Progress != nil {
		e.Progress(fmt.Sprintf(format, args...))
	}
}

// runAtAny has any available silo execute a step.
func (e *eraseRun) runAtAny(ctx context.Context, step records.Erase, grains ...records.Grain) (records.Erased, error) {
	step.Grains, step.DropCalls = grains, e.DropCalls
	subject := "the keys"
	if len(grains) == 1 {
		subject = fmt.Sprintf("%s/%.100s", grains[0].Kind, grains[0].Key)
	}

	reply, err := e.ask(ctx, "erase", subject, "", records.Request{Erase: &step})
	if err != nil || reply.Erased == nil {
		return records.Erased{}, cmp.Or(err, errCannotErase)
	}

	return *reply.Erased, nil
}

var errCannotErase = errors.New("a silo has a release that cannot erase: finish the upgrade")

// runAt has one particular silo execute a step. It retries for retryTimeLimit while that silo cannot execute the step yet.
func (e *eraseRun) runAt(ctx context.Context, addr string, step records.EraseStep, grains ...records.Grain) (records.Erased, error) {
	request, _ := json.Marshal(records.Request{Erase: &records.Erase{Step: step, Grains: grains}}) // cannot fail: only strings and bytes
	for start := time.Now(); ; {
		var reply records.Reply
		b, err := nodeOf(e.operator).Request(ctx, addr, link.ServiceRecords, request)
		if err == nil {
			err = json.Unmarshal(b, &reply)
		}

		switch {
		case err != nil:
			return records.Erased{}, fmt.Errorf("it does not answer: %w. Start it, or remove it and destroy its directory", err)
		case reply.Status == link.AdminOK && reply.Erased == nil:
			return records.Erased{}, errCannotErase
		case reply.Status == link.AdminOK:
			return *reply.Erased, nil
		case reply.Refusal != "" || time.Since(start) > retryTimeLimit || !backoff.Sleep(ctx, retryInterval):
			return records.Erased{}, errors.New(cmp.Or(reply.Refusal, reply.Detail))
		}
	}
}

func (e *eraseRun) check(ctx context.Context, keys []EraseKey) error {
	if len(keys) == 0 || len(keys) > records.MostErased {
		return fmt.Errorf("cluster: an erasure takes 1 to %d keys, and was given %d", records.MostErased, len(keys))
	}

	for i, key := range keys {
		e.reportProgress("checking key %d of %d", i+1, len(keys))
		k, err := e.kinds.Erasable(key.Kind)
		if err == nil {
			err = k.CheckKey(key.Key)
		}

		if err == nil {
			e.grains = append(e.grains, records.Grain{Kind: k.Schema.Name, Key: []byte(key.Key)})
			_, err = e.runAtAny(ctx, records.Erase{Step: records.StepCheck}, e.grains[i])
		}

		if err != nil {
			return fmt.Errorf("%w. Nothing was deleted", err)
		}
	}

	return nil
}

func (e *eraseRun) delete(ctx context.Context) error {
	found := map[int][]records.Found{}
	for ledger := range 1 + e.ledgers {
		e.reportProgress("searching ledger %d", ledger)
		result, err := e.runAtAny(ctx, records.Erase{Step: records.StepFind, Ledger: ledger}, e.grains...)
		if err != nil {
			return err
		}

		for i, recordsOfKey := range result.Found {
			found[i] = append(found[i], recordsOfKey...)
		}
	}

	for i, g := range e.grains {
		e.reportProgress("deleting key %d of %d", i+1, len(e.grains))
		result, err := e.runAtAny(ctx, records.Erase{Step: records.StepDelete, Found: found[i]}, g)
		if err != nil {
			return err
		}

		e.Deleted, e.Remains = append(e.Deleted, result.Deleted), append(e.Remains, result.Remains...)
	}

	e.reportProgress("dropping dead letters and kept replies")
	result, err := e.runAtAny(ctx, records.Erase{Step: records.StepSweep, AwaitsRegions: true}, e.grains...)
	e.Letters, e.Remains = result.Deleted, append(e.Remains, result.Remains...)
	e.Regions = (*RegionErasure)(result.Regions)
	if e.Regions != nil && e.Regions.Global {
		e.Regions.Unconfirmed = e.Regions.Linked
	}

	return err
}

// awaitRegions waits for a while until the other regions have confirmed.
func (e *eraseRun) awaitRegions(ctx context.Context) error {
	for deadline := time.Now().Add(cmp.Or(e.Wait, time.Minute)); ; {
		result, err := e.runAtAny(ctx, records.Erase{Step: records.StepRegions}, e.grains...)
		if err != nil || result.Regions == nil {
			return cmp.Or(err, errCannotErase)
		}

		e.Regions = (*RegionErasure)(result.Regions)
		if len(e.Regions.Unconfirmed) == 0 || time.Now().After(deadline) || !backoff.Sleep(ctx, retryInterval) {
			break
		}

		e.reportProgress("waiting for other regions: %s", strings.Join(e.Regions.Unconfirmed, ", "))
	}

	for _, name := range e.Regions.Unconfirmed {
		e.Remains = append(e.Remains, fmt.Sprintf("region %s has not confirmed. It erases by itself once its links work and all its silos are up. "+
			"Run siloctl status here until it shows no erasure as due", name))
	}

	return nil
}

// storeGeneration is the generation of one store, or the error of asking for it. The generation changes if the silo restarts or
// fetches a ledger.
type storeGeneration struct {
	addr, generation string
	err              error
}

// readGenerations asks all stores of the cluster for their generations, including the stores that are down.
func (e *eraseRun) readGenerations(ctx context.Context) (map[string]*storeGeneration, error) {
	first, err := e.runAtAny(ctx, records.Erase{Step: records.StepSurvey})
	stores := map[string]*storeGeneration{}
	for store, addr := range first.Stores {
		requestCtx, cancel := context.WithTimeout(ctx, recordsTimeout)
		result, err := e.runAt(requestCtx, addr, records.StepSurvey)
		cancel()

		if err == nil && result.Store != store {
			err = fmt.Errorf("its previous store %s is still a member. Remove that, and destroy its directory", store)
		}

		stores[store] = &storeGeneration{addr, result.Stamp, err}
	}

	return stores, err
}

// maxPurgeAttempts is the maximum number of purges. A silo that has purged may get old files from a silo that has not.
const maxPurgeAttempts = 3

func (e *eraseRun) purge(ctx context.Context) error {
	before, err := e.readGenerations(ctx)
	for attempt := 1; err == nil; attempt++ {
		remains := e.purgeEach(ctx, before)
		var after map[string]*storeGeneration
		after, err = e.readGenerations(ctx)

		// The purge is stable if the stores are the same, and each has the generation that its purge returned. A store that has
		// failed is already listed in remains.
		stable := maps.EqualFunc(before, after, func(a, b *storeGeneration) bool { return a.err != nil || a.generation == b.generation })
		if !stable && err == nil {
			remains = append(remains, "silos have started or fetched a ledger meanwhile: erase again when siloctl status shows a healthy cluster")
		}

		before = after
		if stable || err != nil || attempt == maxPurgeAttempts {
			e.Remains = append(e.Remains, remains...)
			break
		}
	}

	return err
}

// purgeEach asks one silo at a time, so that the others serve at full speed. It updates their generations.
func (e *eraseRun) purgeEach(ctx context.Context, stores map[string]*storeGeneration) (remains []string) {
	e.Silos = e.Silos[:0]
	for _, s := range slices.SortedFunc(maps.Values(stores), func(a, b *storeGeneration) int { return cmp.Compare(a.addr, b.addr) }) {
		var result records.Erased
		if s.err == nil {
			e.reportProgress("silo %s replaces its files", s.addr)
			result, s.err = e.runAt(ctx, s.addr, records.StepPurge, e.grains...)
		}

		if s.err != nil {
			remains = append(remains, fmt.Sprintf("silo %s: %v. Then erase again", s.addr, s.err))
			continue
		}

		s.generation, remains = result.Stamp, append(remains, result.Remains...)
		if len(result.Remains) == 0 {
			e.Silos = append(e.Silos, s.addr)
		}
	}

	return remains
}
