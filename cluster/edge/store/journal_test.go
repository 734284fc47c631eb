package store

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// journalDisk is a journal with its file.
type journalDisk struct {
	journal
	file []byte
}

func newJournalDisk(epoch uint64) *journalDisk {
	return &journalDisk{journal{epoch: epoch}, make([]byte, journalSize)}
}

// add returns the part of the file that the batch has.
func (d *journalDisk) add(sync bool, batch ...Record) []byte {
	entry, at := d.encodeEntry(batch, checkpointAt)
	copy(d.file[at:], entry)
	d.markWritten(entry, sync)
	return d.file[at:][:len(entry)]
}

// reopen reads the file, and returns its keys.
func (d *journalDisk) reopen(t *testing.T) string {
	t.Helper()

	var err error
	d.journal, err = readJournal(d.file, d.epoch)
	is(t, err, nil)

	var keys []string
	for _, r := range d.records() {
		keys = append(keys, r.Key)
	}

	return strings.Join(keys, " ")
}

func same[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestJournalShowsTheLastOfEachKey(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		d := newJournalDisk(7)
		want := map[string]string{"": "old", "c": "old", "z": "old"}
		stored := []Record{put("", "old"), put("c", "old"), put("z", "old")}

		for range r.IntN(30) {
			batch := make([]Record, r.IntN(4))
			for i := range batch {
				key := []string{"", "a", "b", "c", "\xff"}[r.IntN(5)]
				batch[i].Key = key
				if r.IntN(3) == 0 {
					delete(want, key)
					continue
				}

				want[key] = strings.Repeat(fmt.Sprint(r.IntN(10)), r.IntN(3)*100)
				batch[i] = put(key, want[key])
			}

			d.add(r.IntN(2) == 0, batch...)
			if r.IntN(4) == 0 {
				d.reopen(t)
			}
		}

		d.reopen(t)
		var all []Record
		for _, key := range slices.Sorted(maps.Keys(want)) {
			all = append(all, put(key, want[key]))
		}

		same(t, fmt.Sprintf("%q", d.overlay(stored)), fmt.Sprintf("%q", all))
	}
}

func TestJournalDropsATornBatchAndAllBehindIt(t *testing.T) {
	for i := 0; ; i++ {
		d := newJournalDisk(7)
		d.add(true, put("a", "1"))
		torn := d.add(false, put("b", "1"), put("c", "1"))
		d.add(false, put("d", "1"))

		if i == len(torn) {
			return
		}

		torn[i] ^= 0x80
		same(t, d.reopen(t), "a")
		d.add(true, put("x", "1"), put("y", "1")) // as long as the torn one
		same(t, d.reopen(t), "a x y")
	}
}

func TestJournalFindsDamageInWhatWasSynced(t *testing.T) {
	d := newJournalDisk(7)
	synced := d.add(true, put("a", "1"))
	d.add(false, put("b", "1"))

	for i := range synced {
		synced[i] ^= 1
		_, err := readJournal(d.file, 7)
		is(t, err, errJournal)
		synced[i] ^= 1
	}

	_, err := readJournal(d.file[:journalSize/2], 7)
	is(t, err, errJournal)
	same(t, d.reopen(t), "a b")
}

func TestJournalIgnoresEarlierEpochs(t *testing.T) {
	d := newJournalDisk(7)
	d.add(true, put("a", "1"))
	d.add(true, put("b", "1"))
	d.restart(8)
	same(t, d.reopen(t), "")
	d.add(true, put("c", "1"))
	same(t, d.reopen(t), "c")
}

func TestJournalStaysWithinItsLimit(t *testing.T) {
	d := newJournalDisk(7)
	batch := []Record{{"a", bytes.Repeat([]byte{1}, 1000)}}
	for {
		entry, at := d.encodeEntry(batch, checkpointAt)
		if entry == nil {
			break
		}

		same(t, at+len(entry) <= checkpointAt, true)
		d.markWritten(entry, false)
	}

	same(t, len(d.entries) > checkpointAt-1100, true)
	entry, _ := new(journal).encodeEntry(batch, checkpointAt)
	same(t, len(entry), 0)
}

// Later releases must read this.
func TestJournalOfTheFirstFormIsRead(t *testing.T) {
	stored, err := hex.DecodeString("427b000000000000" +
		"6161a2e5000000000000000700000000000000000000000701610278016201" +
		"3e0c5d0e00000000000000076161a2e50000001f00000003016300")
	is(t, err, nil)
	j, err := readJournal(append(stored, make([]byte, 524288-len(stored))...), 7)
	is(t, err, nil)
	same(t, fmt.Sprintf("%q", j.overlay([]Record{put("c", "old")})), `[{"a" "x"} {"b" ""}]`)
}
