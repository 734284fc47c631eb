package store

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"syscall/js"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
)

// openJournaled returns a store whose next small batch goes to its journal.
func openJournaled(t *testing.T, name string) *indexed {
	t.Helper()
	defer func(age time.Duration) { minJournalAge = age }(minJournalAge)

	minJournalAge = 0
	s := mustOpen(t, name).(*indexed)
	<-s.started

	if s.file == nil {
		t.Fatal("the journal has not started")
	}
	if s.journal.epoch == 0 {
		is(t, s.Write(t.Context(), []Record{put("mark", ""), {"mark", nil}}, true), nil)
	}

	return s
}

// abandon ends a store as the end of its page does.
func (s *indexed) abandon() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.closed = true
	s.stop()
	s.stopJournal()
	s.disconnect()
}

// inDatabase is what a release without journals would load.
func inDatabase(t *testing.T, s *indexed) []Record {
	all, err := s.read(t.Context(), js.Undefined())
	is(t, err, nil)
	return all
}

func await(t *testing.T, object js.Value, method string, args ...any) js.Value {
	t.Helper()
	v, err := script.Await(t.Context(), object, method, args...)
	is(t, err, nil)
	return v
}

func TestStoreContractWithAJournal(t *testing.T) {
	name := place(t)
	defer func(age time.Duration) { minJournalAge = age }(minJournalAge)

	minJournalAge = 0
	contract(t, func() (Store, error) {
		s, err := Open(t.Context(), name)
		if err == nil {
			<-s.(*indexed).started
		}
		return s, err
	})
}

func TestStoreRecoversItsJournal(t *testing.T) {
	s := openJournaled(t, place(t))
	all := numbered(40, 20_000)
	for i := range all { // past several checkpoints
		is(t, s.Write(t.Context(), all[i:i+1], true), nil)
	}
	is(t, s.Write(t.Context(), []Record{{all[0].Key, nil}}, true), nil)
	if n := len(inDatabase(t, s)); n < 20 || n > len(all) {
		t.Fatalf("the database has %d records", n)
	}
	s.abandon()

	s = openJournaled(t, t.Name())
	holds(t, s, all[1:]...)
	is(t, s.Write(t.Context(), all[:1], true), nil)
	s.abandon()

	s = mustOpen(t, t.Name()).(*indexed)
	holds(t, s, all...)
	is(t, s.Close(), nil)
	same(t, len(inDatabase(t, mustOpen(t, t.Name()).(*indexed))), len(all))
}

func TestStoreDoesNotUseANewJournal(t *testing.T) {
	s := mustOpen(t, place(t)).(*indexed)
	select {
	case <-s.started:
		t.Fatal("the journal has started, or failed")
	case <-time.After(time.Second):
	}

	is(t, s.Write(t.Context(), numbered(1, 1), true), nil)
	same(t, s.journal.epoch, 0)
}

// A kill cannot show this: the system keeps what was not synced.
func TestStoreSyncsItsJournal(t *testing.T) {
	s := openJournaled(t, place(t))
	for _, durable := range []bool{true, false} {
		is(t, s.Write(t.Context(), numbered(1, 1), durable), nil)
		same(t, s.file.request.Index(2).Bool(), durable)
	}

	asked := durabilities(t, s)
	is(t, s.Write(t.Context(), numbered(1, checkpointAt), false), nil)
	s.stopJournal()
	is(t, s.Write(t.Context(), numbered(1, 1), false), nil) // it removes the epoch record
	is(t, s.Write(t.Context(), numbered(1, 1), false), nil)
	same(t, fmt.Sprint(*asked), "[strict strict relaxed]")
}

// faulty is put before the worker's source. A value of the batch says how the file fails.
const faulty = `{
	const handle = FileSystemSyncAccessHandle.prototype, write = handle.write, flush = handle.flush;
	let last = "";
	handle.write = function (bytes, options) {
		last = bytes.byteLength < 100 ? new TextDecoder().decode(bytes) : "";
		while (last.includes("hangs"));
		if (last.includes("refused")) throw new DOMException("", "QuotaExceededError");
		return write.call(this, last.includes("short") ? bytes.subarray(0, -1) : bytes, options);
	};
	handle.flush = function () {
		if (last.includes("unsynced")) throw new DOMException("", "QuotaExceededError");
		flush.call(this);
	};
}`

func TestStoreTellsWhatAFailedJournalMayHave(t *testing.T) {
	name := place(t)
	source := workerSource
	savedTimeout := workerTimeout
	defer func() {
		workerSource = source
		workerTimeout = savedTimeout
	}()

	workerSource = faulty + source
	full := js.Global().Call("eval", `() => { throw new DOMException("", "QuotaExceededError") }`)
	for _, fault := range []string{"refused", "short", "unsynced", "hangs"} {
		workerTimeout = savedTimeout
		s := openJournaled(t, name+fault)
		if fault == "hangs" {
			workerTimeout = 100 * time.Millisecond
		}

		s.db.Set("transaction", full)
		err := s.Write(t.Context(), []Record{put("a", fault)}, true)
		s.db.Delete("transaction")

		if fault == "refused" {
			is(t, err, ErrFull)
			s.abandon()
			holds(t, mustOpen(t, name+fault))
			continue
		}

		if !errors.As(err, new(*DamagedError)) || errors.Is(err, ErrFull) {
			t.Fatalf("%s: the error is %v", fault, err)
		}

		is(t, s.Write(t.Context(), numbered(1, 1), true), err)
	}
}

func TestStoreErasesItsJournalWhenItCloses(t *testing.T) {
	s := openJournaled(t, place(t))
	is(t, s.Write(t.Context(), []Record{put("a", "secret")}, true), nil)
	s.abandon()
	is(t, mustOpen(t, t.Name()).Close(), nil)
	file, err := loadJournalFile(t.Context(), t.Name())
	is(t, err, nil)
	same(t, bytes.Count(file[journalStart:], []byte{0}), journalSize-journalStart)
	holds(t, mustOpen(t, t.Name()), put("a", "secret"))
}

// The journal's file would still take writes, and lose them.
func TestStoreRefusesWritesOnceTheSiteIsCleared(t *testing.T) {
	s := openJournaled(t, place(t))
	s.loseConnection(true)
	is(t, awaitRequest(js.Global().Get("indexedDB").Call("deleteDatabase", s.name)), nil)

	for range 2 { // the first has made no new database
		is(t, s.Write(t.Context(), numbered(1, 1), true), ErrClosed)
	}
}

func TestStoreLetsItsDatabaseBeDeletedAndSaysSo(t *testing.T) {
	s := openJournaled(t, place(t))
	is(t, s.Write(t.Context(), numbered(1, 1), true), nil)
	is(t, awaitRequest(js.Global().Get("indexedDB").Call("deleteDatabase", s.name)), nil)
	<-s.Life().Done()
	is(t, s.Write(t.Context(), numbered(1, 1), true), ErrCleared)
	is(t, s.Close(), nil)
	holds(t, mustOpen(t, s.name))
}

// loseConnection closes the connection as a browser does, which may tell of it.
func (s *indexed) loseConnection(notified bool) {
	s.db.Call("close")
	if notified {
		s.db.Call("dispatchEvent", js.Global().Get("Event").New("close"))
	}
}

func TestStoreConnectsAgain(t *testing.T) {
	all := numbered(6, checkpointAt/2) // every other one is a transaction
	for _, journaled := range []bool{false, true} {
		var s *indexed
		if name := fmt.Sprint(place(t), journaled); journaled {
			s = openJournaled(t, name)
		} else {
			s = mustOpen(t, name).(*indexed)
		}

		for i := range all {
			s.loseConnection(i%3 == 0)
			is(t, s.Write(t.Context(), all[i:i+1], true), nil)
		}

		s.loseConnection(false)
		holds(t, s, all...)
		s.abandon()
		holds(t, mustOpen(t, s.name), all...)
	}
}

// Safari fails a transaction in this way, and may have committed it.
func TestStoreDoesNotTrustItsJournalAfterALostTransaction(t *testing.T) {
	s := openJournaled(t, place(t))
	all := numbered(2, checkpointAt)

	restore := js.Global().Call("eval", `{
		const tx = IDBTransaction.prototype, {commit, abort} = tx;
		tx.commit = function () { commit.call(this); throw new DOMException("Connection to Indexed Database server lost", "UnknownError") };
		tx.abort = () => {};
		() => Object.assign(tx, {commit, abort})
	}`)

	err := s.Write(t.Context(), all[:1], true)
	restore.Invoke()
	if err == nil || errors.Is(err, ErrFull) {
		t.Fatalf("the error is %v", err)
	}

	holds(t, s, all[0]) // it has a connection again
	all[1].Value = []byte("small")
	is(t, s.Write(t.Context(), all[1:], true), nil)
	s.abandon()
	holds(t, mustOpen(t, s.name), all...)
}

func TestStoreGoesOnWithoutAWorker(t *testing.T) {
	s := openJournaled(t, place(t))
	all := numbered(3, 1)
	is(t, s.Write(t.Context(), all[:1], true), nil)
	s.file.answers <- answer{err: errNoWorker}
	is(t, s.Write(t.Context(), all[1:2], true), nil)
	same(t, len(inDatabase(t, s)), 2)
	s.abandon()

	s = openJournaled(t, t.Name())
	is(t, s.Write(t.Context(), all[2:], true), nil)
	s.abandon()
	defer js.Global().Set("Worker", js.Global().Get("Worker"))

	js.Global().Set("Worker", js.Undefined())
	s = mustOpen(t, t.Name()).(*indexed)
	<-s.started
	holds(t, s, all...)
	is(t, s.Write(t.Context(), []Record{{all[2].Key, nil}}, false), nil)
	s.abandon()
	holds(t, mustOpen(t, t.Name()), all[:2]...)
}

func TestStoreIgnoresTheJournalOfADeletedDatabase(t *testing.T) {
	s := openJournaled(t, place(t))
	is(t, s.Write(t.Context(), numbered(1, 1), true), nil)
	s.abandon()
	is(t, awaitRequest(js.Global().Get("indexedDB").Call("deleteDatabase", t.Name())), nil)
	openJournaled(t, t.Name()).abandon()
	holds(t, mustOpen(t, t.Name()))
}

func TestStoreMissesADeletedJournal(t *testing.T) {
	s := openJournaled(t, place(t))
	is(t, s.Write(t.Context(), numbered(1, 1), true), nil)
	s.abandon()

	files := await(t, js.Global().Get("navigator").Get("storage"), "getDirectory")
	for { // until the worker has ended
		_, err := script.Await(t.Context(), files, "removeEntry", journalName(t.Name()))
		if thrown, ok := errors.AsType[*script.Error](err); !ok || thrown.Name != "NoModificationAllowedError" {
			is(t, err, nil)
			break
		}
	}

	if _, err := Open(t.Context(), t.Name()); !errors.As(err, new(*DamagedError)) {
		t.Fatalf("the error is %v", err)
	}
}

func TestStoreWithAJournalIsRefusedByEarlierReleases(t *testing.T) {
	same(t, fmt.Sprintf("%x", epochRecordOf(7)), "00010000000b70f4a51c6d0802790000000000000007")
	same(t, journalName("a/b"), "martinelli-journal-a%2Fb")
	first := inDatabase(t, openJournaled(t, place(t)))[0]
	if err := new(device.Machine).Load(first.Key, first.Value); !errors.As(err, new(*device.NewerStore)) {
		t.Fatalf("the error is %v", err)
	}
}

// TestRoleJournalInSmallQuota fills the database, and then the journal.
func TestRoleJournalInSmallQuota(t *testing.T) {
	role(t)
	s := openJournaled(t, place(t))
	all := numbered(400, 10_000)
	n := 0
	for ; ; n++ {
		_, _ = rand.Read(all[n].Value) // the browser compresses
		if err := s.Write(t.Context(), all[n:n+1], true); err != nil {
			is(t, err, ErrFull)
			break
		}
	}

	holds(t, s, all[:n]...)
	stored := len(inDatabase(t, s))
	long := Record{Key: string(make([]byte, MaxKey))}
	is(t, s.Write(t.Context(), []Record{long, long, {all[0].Key, nil}}, true), nil) // deleting needs no free space
	same(t, len(inDatabase(t, s)), stored-1)
	is(t, s.Close(), nil)

	s = openJournaled(t, t.Name())
	holds(t, s, all[1:n]...)
	waitForRoom()
	is(t, s.Write(t.Context(), all[n:], true), nil)
	holds(t, s, all[1:]...)
}
