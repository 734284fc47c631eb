package rights

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Withhold makes a cluster that is recovered after the loss of stores withhold the rights of the stores that were lost, and the
// rights that the old cluster was withholding. A right is the share of a bounded counter that one store may spend. A restore
// alone would free those rights for other stores. lost maps each lost store to its address. The ledger must not be applying a log
// yet.
func Withhold(ledger *commit.Ledger, oldCluster, newCluster string, lost map[view.SiloID]string) error {
	withheld, err := withheldBy(ledger, oldCluster)
	if err != nil {
		return err
	}

	for store, addr := range lost {
		withheld[ActorOf(store)] = withheldStore{Store: string(store), Addr: addr}
	}
	if len(withheld) == 0 {
		return nil
	}

	client := ledger.NextClient()
	decision := commit.Decision{Attempt: commit.Attempt{ID: commit.ID{Client: client, Seq: 1}, N: 1}}
	put := func(key commit.StateKey, value any) {
		version, _, _ := ledger.Get(key)
		encoded, _ := json.Marshal(value) // cannot fail: only numbers and strings
		decision.Reads = append(decision.Reads, commit.Read{Key: key, Version: version})
		decision.Writes = append(decision.Writes, commit.Write{Key: key, Value: encoded})
	}

	actors := slices.Sorted(maps.Keys(withheld))
	put(withheldKey, actors)
	for _, actor := range actors {
		entry := withheld[actor]
		entry.Cluster = newCluster
		put(recordKey(actor), record{Hold: entry}) // Hold marks the rights as withheld
	}

	slices.SortFunc(decision.Reads, func(a, b commit.Read) int { return a.Key.Compare(b.Key) })
	slices.SortFunc(decision.Writes, func(a, b commit.Write) int { return a.Key.Compare(b.Key) })
	ledger.Apply(ledger.Pos()+1, commit.EncodeEntry(commit.Register{}, decision, commit.End{Client: client}))

	if version, _, _ := ledger.Get(withheldKey); version != decision.Attempt {
		return errors.New("the ledger has refused the record of the withheld rights")
	}

	return nil
}

// withheldBy returns the stores whose rights a cluster was withholding.
func withheldBy(ledger *commit.Ledger, cluster string) (map[crdt.Actor]withheldStore, error) {
	var listed []crdt.Actor
	if _, list, _ := ledger.Get(withheldKey); len(list) > 0 {
		if err := json.Unmarshal(list, &listed); err != nil {
			return nil, err
		}
	}

	withheld := map[crdt.Actor]withheldStore{}
	for _, actor := range listed {
		_, value, _ := ledger.Get(recordKey(actor))
		rec, err := decodeRecord(value)
		if err != nil {
			return nil, err
		}

		if !rec.Free && rec.Hold.Cluster == cluster {
			withheld[actor] = rec.Hold
		}
	}

	return withheld, nil
}
