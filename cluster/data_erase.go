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

// Data.Erase drives an erasure from the administrator's process. Silos make the steps, each of which can be repeated:
//
//  1. StepCheck, for each key: the silo that holds it says whether it would delete it. Nothing is deleted unless all would.
//  2. StepFind, for each ledger: a replica lists the records of the keys, because the schemas may not name them all.
//  3. StepDelete, for each key, with the records that were found.
//  4. StepSweep removes the keys from the silos' own records, such as dead letters. It says which regions must confirm.
//  5. StepPurge, at each silo: the silo replaces the files that still have the deleted bytes.
//  6. StepRegions, after a global variable: a silo says which other regions have not confirmed yet.
//
// A silo that starts or fetches a ledger during the purge may get old files from a silo that has not purged yet. Its stamp
// changes then. So a survey (StepSurvey) reads all stamps before and after, and the purge is repeated if one has changed.
// What a step cannot erase goes into Erasure.Remains, and the erasure goes on. A records.Grain is any kind with a key.

// ErrNotErased says that the keys are deleted, and that some files may still have their bytes. [Erasure.Remains] says which.
var ErrNotErased = errors.New("the keys are deleted, but not erased everywhere")

// EraseKey names a grain, a variable of a family, the run of a saga, a file, or the events of a key of a stream.
type EraseKey struct {
	Kind string // as [Catalog.Kind] takes it
	Key  string
}

// EraseOptions are those of [Data.Erase].
type EraseOptions struct {
	// DropCalls also erases grains with durable calls that wait or are dead letters. Those calls are never made.
	DropCalls bool
	// Progress, if set, is told of each step before it begins.
	Progress func(step string)
	// Wait bounds the wait for other regions to confirm the erasure of global variables. Default: a minute.
	Wait time.Duration
}

// Erasure says how far [Data.Erase] has come. It names no key.
type Erasure struct {
	// Erased says that no log, snapshot or table of any silo has what the keys had stored.
	Erased bool `json:"erased"`
	// Deleted counts the records of each key, in their order. It is 0 for a key that had stored nothing.
	Deleted []int `json:"deleted"`
	// Letters counts the dead letters that were dropped.
	Letters int `json:"letters"`
	// Silos are those that have replaced all their files.
	Silos []string `json:"silos"`
	// Remains says where bytes may be left, and what to do.
	Remains []string `json:"remains,omitempty"`
	// Regions is nil unless the cluster is linked with other regions, or was.
	Regions *RegionErasure `json:"regions,omitempty"`
}

// RegionErasure says what an erasure has done in other regions. It never touches their grains, or their variables that are not
// global: erase those in each region.
type RegionErasure struct {
	// Global says that a key was of a global variable. Otherwise nothing was done in other regions.
	Global bool     `json:"global"`
	Linked []string `json:"linked,omitempty"`
	// Unconfirmed are those of Linked that have not said that all their silos have replaced their files. They do that by
	// themselves as soon as they can. [LinkReport.ErasureDue] tells when they have.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
	// Removed regions are not reached. Destroy their directories and backups.
	Removed []string `json:"removed,omitempty"`
}

// Erase deletes all that up to 256 grains, variables and finished runs have stored, and has each silo replace the files
// that had it. It returns nil when all silos have done so. After any error it can be repeated. It refuses unfinished runs
// and grains with unmade durable calls before it deletes anything. The key of a variable cannot be used again. See
// docs/data.md for what it does not reach, such as backups.
//
// Keys are deleted one by one, and so are the grains.State fields and journals of each. No method runs. These go:
//
//   - Each txn.State, grains.State and journal of a grain, also in fields that the application has dropped.
//   - Its reminders, and the dead letters of its ticks and of events for it. The ledger refuses a dead letter that is still on
//     its way from a removed silo.
//   - With DropCalls: the durable calls that it keeps, and the dead letters of calls from or to it. Events that its
//     blocks have yet to publish count as calls.
//   - Its activation. Erase waits for the grain's turn, and OnDeactivate does not run.
//   - The answers that are kept for its idempotency keys, and its key and error in a migration that fails.
//   - A variable, with the records that processes over its family keep for its key, and what any process has recorded of
//     its assignments to it. Devices keep the key, so that no peer brings the variable back.
//   - The record of a finished run.
//   - A file, with the bytes of the files that it has replaced and of broken uploads.
//   - The events of a key of a stream, and their dead letters.
//   - All kept replies of atomic blocks, and all reasons why changes of devices were denied. The ledger does not know
//     whose data those have.
//
// So a call that committed before the erasure and is repeated after it gets txn.ErrReplyLost. So does a repeated HTTP
// request to an erased grain, unless it had failed: then it gets a plain error that says so. None runs again. A device
// that has yet to hear of a denial gets grains.ErrDenied without the reason.
//
// An element that the application has removed from another variable is not erased. The ledger keeps the latest changes of
// blocks and devices until others push them out.
//
// A global variable is erased in all linked regions, which also drop their kept replies: see [RegionErasure].
//
// One silo after the other rewrites the tables around the keys, and takes two snapshots of each ledger. For a variable it
// also rewrites the records of all processes. With several ledgers, a silo first fetches each ledger of which it was a
// replica once. Silos log each step with the kinds and the caller's address and name, and without the keys.
func (d *Data) Erase(ctx context.Context, keys []EraseKey, o EraseOptions) (Erasure, error) {
	e := erasing{Data: d, EraseOptions: o, Erasure: Erasure{Deleted: []int{}, Silos: []string{}}}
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

// erasing is one Erase.
type erasing struct {
	*Data
	EraseOptions
	Erasure
	grains []records.Grain
}

func (e *erasing) tell(format string, args ...any) {
	if e.Progress != nil {
		e.Progress(fmt.Sprintf(format, args...))
	}
}

// atAny has a step made by whichever silo can.
func (e *erasing) atAny(ctx context.Context, order records.Erase, grains ...records.Grain) (records.Erased, error) {
	order.Grains, order.DropCalls = grains, e.DropCalls
	about := "the keys"
	if len(grains) == 1 {
		about = fmt.Sprintf("%s/%.100s", grains[0].Kind, grains[0].Key)
	}

	reply, err := e.ask(ctx, "erase", about, "", records.Request{Erase: &order})
	if err != nil || reply.Erased == nil {
		return records.Erased{}, cmp.Or(err, errCannotErase)
	}

	return *reply.Erased, nil
}

var errCannotErase = errors.New("a silo has a release that cannot erase: finish the upgrade")

// at has one particular silo make a step. It asks again for notNowLimit while that silo cannot make it now.
func (e *erasing) at(ctx context.Context, addr string, step records.EraseStep, grains ...records.Grain) (records.Erased, error) {
	request, _ := json.Marshal(records.Request{Erase: &records.Erase{Step: step, Grains: grains}}) // texts and bytes
	for began := time.Now(); ; {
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
		case reply.Refusal != "" || time.Since(began) > notNowLimit || !backoff.Sleep(ctx, orderEvery):
			return records.Erased{}, errors.New(cmp.Or(reply.Refusal, reply.Detail))
		}
	}
}

func (e *erasing) check(ctx context.Context, keys []EraseKey) error {
	if len(keys) == 0 || len(keys) > records.MostErased {
		return fmt.Errorf("cluster: an erasure takes 1 to %d keys, and was given %d", records.MostErased, len(keys))
	}

	for i, key := range keys {
		e.tell("checking key %d of %d", i+1, len(keys))
		k, err := e.kinds.Erasable(key.Kind)
		if err == nil {
			err = k.CheckKey(key.Key)
		}

		if err == nil {
			e.grains = append(e.grains, records.Grain{Kind: k.Schema.Name, Key: []byte(key.Key)})
			_, err = e.atAny(ctx, records.Erase{Step: records.StepCheck}, e.grains[i])
		}

		if err != nil {
			return fmt.Errorf("%w. Nothing was deleted", err)
		}
	}

	return nil
}

func (e *erasing) delete(ctx context.Context) error {
	found := map[int][]records.Found{}
	for ledger := range 1 + e.ledgers {
		e.tell("searching ledger %d", ledger)
		done, err := e.atAny(ctx, records.Erase{Step: records.StepFind, Ledger: ledger}, e.grains...)
		if err != nil {
			return err
		}

		for i, some := range done.Found {
			found[i] = append(found[i], some...)
		}
	}

	for i, g := range e.grains {
		e.tell("deleting key %d of %d", i+1, len(e.grains))
		done, err := e.atAny(ctx, records.Erase{Step: records.StepDelete, Found: found[i]}, g)
		if err != nil {
			return err
		}

		e.Deleted, e.Remains = append(e.Deleted, done.Deleted), append(e.Remains, done.Remains...)
	}

	e.tell("dropping dead letters and kept replies")
	done, err := e.atAny(ctx, records.Erase{Step: records.StepSweep, AwaitsRegions: true}, e.grains...)
	e.Letters, e.Remains = done.Deleted, append(e.Remains, done.Remains...)
	e.Regions = (*RegionErasure)(done.Regions)
	if e.Regions != nil && e.Regions.Global {
		e.Regions.Unconfirmed = e.Regions.Linked
	}

	return err
}

// awaitRegions waits for a while until the other regions have confirmed.
func (e *erasing) awaitRegions(ctx context.Context) error {
	for end := time.Now().Add(cmp.Or(e.Wait, time.Minute)); ; {
		done, err := e.atAny(ctx, records.Erase{Step: records.StepRegions}, e.grains...)
		if err != nil || done.Regions == nil {
			return cmp.Or(err, errCannotErase)
		}

		e.Regions = (*RegionErasure)(done.Regions)
		if len(e.Regions.Unconfirmed) == 0 || time.Now().After(end) || !backoff.Sleep(ctx, orderEvery) {
			break
		}

		e.tell("waiting for other regions: %s", strings.Join(e.Regions.Unconfirmed, ", "))
	}

	for _, name := range e.Regions.Unconfirmed {
		e.Remains = append(e.Remains, fmt.Sprintf("region %s has not confirmed. It erases by itself once its links work and all its silos are up. "+
			"Run siloctl status here until it shows no erasure as due", name))
	}

	return nil
}

// surveyed is what a survey has found of one store. Its stamp changes if the silo starts again or fetches a ledger.
type surveyed struct {
	addr, stamp string
	err         error
}

// survey asks all stores of the cluster, also those that are down.
func (e *erasing) survey(ctx context.Context) (map[string]*surveyed, error) {
	first, err := e.atAny(ctx, records.Erase{Step: records.StepSurvey})
	all := map[string]*surveyed{}
	for store, addr := range first.Stores {
		soon, cancel := context.WithTimeout(ctx, recordsTimeout)
		own, err := e.at(soon, addr, records.StepSurvey)
		cancel()

		if err == nil && own.Store != store {
			err = fmt.Errorf("its former store %s is still a member. Remove that, and destroy its directory", store)
		}

		all[store] = &surveyed{addr, own.Stamp, err}
	}

	return all, err
}

// purgeTries is how often the silos replace their files. One that has done it may get old files from one that has not.
const purgeTries = 3

func (e *erasing) purge(ctx context.Context) error {
	before, err := e.survey(ctx)
	for try := 1; err == nil; try++ {
		remains := e.purgeEach(ctx, before)
		var after map[string]*surveyed
		after, err = e.survey(ctx)

		// Steady: the stores are the same, and each has the stamp that its purge returned. One that has failed is in remains
		// already.
		steady := maps.EqualFunc(before, after, func(a, b *surveyed) bool { return a.err != nil || a.stamp == b.stamp })
		if !steady && err == nil {
			remains = append(remains, "silos have started or fetched a ledger meanwhile: erase again when siloctl status shows a healthy cluster")
		}

		before = after
		if steady || err != nil || try == purgeTries {
			e.Remains = append(e.Remains, remains...)
			break
		}
	}

	return err
}

// purgeEach asks one silo after the other, so that the others serve at full speed. It updates their stamps.
func (e *erasing) purgeEach(ctx context.Context, all map[string]*surveyed) (remains []string) {
	e.Silos = e.Silos[:0]
	for _, s := range slices.SortedFunc(maps.Values(all), func(a, b *surveyed) int { return cmp.Compare(a.addr, b.addr) }) {
		var done records.Erased
		if s.err == nil {
			e.tell("silo %s replaces its files", s.addr)
			done, s.err = e.at(ctx, s.addr, records.StepPurge, e.grains...)
		}

		if s.err != nil {
			remains = append(remains, fmt.Sprintf("silo %s: %v. Then erase again", s.addr, s.err))
			continue
		}

		s.stamp, remains = done.Stamp, append(remains, done.Remains...)
		if len(done.Remains) == 0 {
			e.Silos = append(e.Silos, s.addr)
		}
	}

	return remains
}
