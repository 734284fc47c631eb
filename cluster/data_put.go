package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Writing stored values for an administrator. Put and Import check the records against the catalog, and send them in batches with
// Data.ask (data.go). A record's Tag identifies the value that it may replace. If the answer for a record is lost, Import sends
// it again with the tag Doubted, which makes the silo only compare the record with the stored value. So no record is stored
// twice.

// Absent is the [Record.Tag] of a state that is not stored.
const Absent = records.Absent

// Doubted is the [Record.Tag] for a record that an earlier [Data.Import] may have stored. It is only compared with its state.
const Doubted = records.Doubted

// ErrChanged means that a state is no longer the one that was read. Nothing was changed.
var ErrChanged = errors.New("the state has changed since it was read")

// PutOutcome is the outcome of putting a record.
type PutOutcome = records.Outcome

// The values of a PutOutcome.
const (
	// Created: the state was not stored before.
	Created = records.Created
	// Replaced: the state had another value.
	Replaced = records.Replaced
	// Unchanged: the state had this value already.
	Unchanged = records.Unchanged
	// Kept: the state's value does not match the tag, and is left unchanged.
	Kept = records.Kept
	// InDoubt: the answer for the record was lost, and the state was not seen with its value. The record was not stored, or
	// the application may have changed or cleared the state since.
	InDoubt PutOutcome = "in doubt"
)

// PutResult is the answer for one record.
type PutResult struct {
	Outcome PutOutcome `json:"outcome"`
	Tag     string     `json:"tag"` // the tag of the value that is stored now
}

// Put replaces a txn.State or a grains.State, if it still has the record's Tag. With the tag [Absent] it creates the state. A
// value that replaces another must have all fields of its structs. The silo logs the command with the administrator's name.
//
// A txn.State changes as if by a transaction. A grains.State changes in a turn of its grain, which is then deactivated and loses
// what it has not saved. The error is [ErrChanged] if the tag differs, even if the value is the same. After a grains.ErrUnknown
// the state may have changed: get it again. After any other error it has not.
//
// A value that has null for a number, a string or a struct replaces nothing. The silo migrates a value of an older version. A
// transaction that has read the old txn.State runs again, and an activation that has the old grains.State can no longer save it.
// The silo's log has the grain, both tags, and the caller's address.
//
// Put also corrects a set, a map or a register, whose whole value it takes as [Data.Get] shows it. An empty one has the tag
// [Absent]. The silo compares the tag at a majority of the replicas, and then writes the difference there, as an ordinary write.
// The two steps are not atomic: a write in between, or one that waits on a device, is merged with it as the variable's type says.
// A variable with a value that the silo cannot read, or with fields of other builds, requires DropUnknown. Only values that are
// replaced lose anything then, and a grains.Unknown keeps its fields. The tag of the result is empty if the variable could not be
// read again.
//
// A difference that exceeds the silos' MaxMessage takes several writes, with the removals last. Readers may see a part of it,
// and after a grains.ErrUnknown a part may remain. A record from [Catalog.Entries] changes only its own entry.
//
// In a map that merges by field, Put updates only the fields that differ. If it also adds or removes records, the silo makes
// those changes in separate writes. With DropUnknown, Put replaces whole records instead of updating fields.
func (d *Data) Put(ctx context.Context, r Record, o PutOptions) (PutResult, error) {
	if r.Tag == "" {
		return PutResult{}, errors.New("cluster: put: the record has no tag: get the state first")
	}

	results, err := d.putAll(ctx, o.rule(true), []Record{r}, false)
	if recordErr, ok := errors.AsType[*RecordError](err); ok {
		err = fmt.Errorf("cluster: put %s/%s: %w", r.Kind, r.Key, recordErr.Err)
	}

	if err != nil {
		return PutResult{}, err
	}

	if results[0].Outcome == Kept {
		err = fmt.Errorf("cluster: put %s/%s: %w: its tag is %s now. Get it again", r.Kind, r.Key, ErrChanged, results[0].Tag)
	}

	return results[0], err
}

// PutOptions specify which states a record may replace, besides the state that its tag identifies.
type PutOptions struct {
	// Create creates a state that is not stored, although the record has the tag of a value.
	Create bool
	// Overwrite creates or replaces a state whatever its tag is.
	Overwrite bool
	// DropUnknown replaces a value that has fields which the silo's schema lacks. Those fields are lost. See [Data.Put] for
	// variables.
	DropUnknown bool
}

// rule converts the options to the form that is sent to the silo. Put is strict, and Import is not. With strict, a record whose
// tag names another value is Kept, even if its own value is stored already. An unknown outcome then ends the put, and the record
// is not sent again.
func (o PutOptions) rule(strict bool) records.Rule {
	return records.Rule{Create: o.Create, Overwrite: o.Overwrite, DropUnknown: o.DropUnknown, Strict: strict}
}

// RecordError says why one record cannot be stored.
type RecordError struct {
	Index int // the record's index in the slice
	Err   error
}

func (e *RecordError) Error() string { return fmt.Sprintf("cluster: record %d: %v", e.Index, e.Err) }
func (e *RecordError) Unwrap() error { return e.Err }

// Import is Put for many records, each handled independently. A record without a tag creates a state that is not stored. A state
// that already has the record's value is [Unchanged], whatever the tag. A state whose value does not match the tag is [Kept],
// which is not an error. So is a register that the record would empty, and a GSet that it would shrink.
//
// No record is stored twice, whatever the options are. If a silo fails while it handles a record, Import only compares that
// record with the state: the outcome is Unchanged or [InDoubt]. Import continues with the other records. Unless something else
// fails, the error is then a grains.ErrUnknown that names the first record in doubt. A large variable that is in doubt may be
// stored in part: see [Data.Put].
//
// The results are in the order of the records. After an error, the records without an Outcome were not stored. A [*RecordError]
// names the first one that was refused. To resume later, give the records in doubt the tag [Doubted].
func (d *Data) Import(ctx context.Context, all []Record, o PutOptions) ([]PutResult, error) {
	return d.putAll(ctx, o.rule(false), all, false)
}

// CheckImport returns what [Data.Import] would return now, and stores nothing. The silos check each record against their limits,
// their migrations and the stored value. They cannot foresee what a provider of states refuses, or what changes before the
// import. A grains.State counts as absent while //grain:place local or least-loaded has not chosen the slot of its grain.
func (d *Data) CheckImport(ctx context.Context, all []Record, o PutOptions) ([]PutResult, error) {
	return d.putAll(ctx, o.rule(false), all, true)
}

// putBytes is the approximate size of the JSON in one request.
const putBytes = 4 << 20

// putAll sends records in batches. A state that occurs again begins a new batch, so that the later record is put later.
func (d *Data) putAll(ctx context.Context, rule records.Rule, all []Record, checkOnly bool) ([]PutResult, error) {
	normalized := make([]Record, len(all))
	entries := make([]string, len(all))
	results := make([]PutResult, len(all))
	for i, r := range all {
		checked, err := d.Check(r)
		if err != nil {
			return results, &RecordError{i, err}
		}

		normalized[i] = checked.Record
		entries[i] = checked.Entry
	}

	for next := 0; next < len(all); {
		var batch []int
		seen := map[[3]string]map[string]bool{} // the states and variables, with their entries. "" is the whole value
		for bytes := 0; next < len(all) && len(batch) < records.MostEntries && bytes < putBytes; next++ {
			r := normalized[next]
			entry := entries[next]
			state := [3]string{r.Kind, r.Key, r.State}
			if seenEntries := seen[state]; seenEntries == nil && len(seen) < records.MostPuts {
				seen[state] = map[string]bool{}
			} else if seenEntries == nil || entry == "" || seenEntries[""] || seenEntries[entry] {
				break
			}

			batch = append(batch, next)
			bytes = bytes + len(r.Value) + len(r.Key)
			seen[state][entry] = true
		}

		if err := d.putBatch(ctx, rule, checkOnly, normalized, batch, results); err != nil {
			for _, i := range batch {
				// putBatch has set this tag, so the record may have been stored before the error.
				if results[i].Outcome == "" && normalized[i].Tag == Doubted && all[i].Tag != Doubted {
					results[i].Outcome = InDoubt
				}
			}

			return results, err
		}
	}

	if i := slices.IndexFunc(results, func(r PutResult) bool { return r.Outcome == InDoubt }); i >= 0 {
		return results, &RecordError{
			i,
			fmt.Errorf("%w: a silo has failed, and the record may have been stored and changed again: get the state", wire.ErrUnknown),
		}
	}

	return results, nil
}

// putBatch puts the records of all at the indexes in batch, and fills in their results. Any silo takes a txn.State. For a
// grains.State, a silo redirects to the silo that must take it, and the next round sends the record there. It sets the Tag of a
// record in all to Doubted if the record may have been stored.
func (d *Data) putBatch(ctx context.Context, rule records.Rule, checkOnly bool, all []Record, batch []int, results []PutResult) error {
	var refused *RecordError

	// pending holds the records that still need an answer, by the silo to ask first. "" means any silo.
	for pending, start, round := map[string][]int{"": batch}, time.Now(), 0; ; round++ {
		next := map[string][]int{}
		detail := ""
		if round == 1 { // the first round may have waited for a silo that hangs
			start = time.Now()
		}

		for addr, indexes := range pending {
			put := &records.Put{Rule: rule}
			for _, i := range indexes {
				put.Records = append(put.Records, all[i])
			}

			request := records.Request{Put: put}
			if checkOnly {
				request = records.Request{Check: put}
			}

			reply, err := d.ask(ctx, "put", all[indexes[0]].Kind, addr, request)
			if err == nil && len(reply.Puts) != len(indexes) {
				for _, i := range indexes {
					all[i].Tag = Doubted
				}
				err = fmt.Errorf("cluster: put: a silo has answered for %d of %d records", len(reply.Puts), len(indexes))
			}

			if err != nil {
				return err
			}

			for position, result := range reply.Puts {
				switch i := indexes[position]; {
				case result.Outcome == Kept && all[i].Tag == records.Doubted: // only compared, and the state has another value
					results[i] = PutResult{InDoubt, result.Tag}
				case result.Outcome != "":
					results[i] = PutResult{result.Outcome, result.Tag}
				case result.Refusal == "" && result.Unknown && rule.Strict:
					return &RecordError{i, fmt.Errorf("%w: get the state to see whether it has changed (%s)", wire.ErrUnknown, result.Detail)}
				case result.Refusal == "": // no answer yet: send it again, to the silo that is named, if any
					if result.Unknown {
						all[i].Tag = records.Doubted
					}
					next[result.Elsewhere] = append(next[result.Elsewhere], i)
					detail = result.Detail
				case refused == nil || i < refused.Index: // the first refused record is reported when all others are done
					refused = &RecordError{i, errors.New(result.Refusal)}
				}
			}
		}

		pending = next
		switch {
		case len(pending) == 0 && refused != nil:
			return refused
		case len(pending) == 0:
			return nil
		case round > 0 && (time.Since(start) > retryTimeLimit || !backoff.Sleep(ctx, retryInterval)):
			return &Refused{"put", all[batch[0]].Kind, ErrNotNow, detail}
		}
	}
}
