package grpc

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/integration/internal/vault"
)

// Every entry point goes through the same rows. Add a new one to allEntryPoints. The test is not parallel, because it counts
// allocations.
func TestEveryDoorKeepsThePromises(t *testing.T) {
	rows := []struct {
		name string
		try  func(*house, entryPoint)
	}{
		{"a stranger", aStranger}, {"the cost of a refusal", theCostOfARefusal}, {"a refusal writes nothing", aRefusalWritesNothing},
		{"over each limit", overEachLimit}, {"a strict quota", aStrictQuota}, {"a revoked member", aRevokedMember},
		{"a panic", aPanic}, {"an address", anAddress}, {"a counter", aCounter}, {"a failing view", aFailingView},
	}

	for _, row := range rows {
		for name, d := range allEntryPoints {
			t.Run(row.name+"/"+name, func(t *testing.T) { row.try(newHouse(t), d) })
		}
	}
}

// each makes the entry point's requests that have a body.
func (d entryPoint) each(h *house, user, key string, count int, f func(send request, bytes int)) {
	for _, prepare := range []func(*house, string, string, int) (request, int){d.store, d.write} {
		if prepare != nil {
			f(prepare(h, user, key, count))
		}
	}
}

func aStranger(h *house, d entryPoint) {
	d.each(h, "bad", "ada", 1, func(send request, _ int) { require.Contains(h, send(), "sign in first") })
	d.each(h, "ada", "ada", 1, func(send request, _ int) { require.Empty(h, send()) })
}

func memory() (m runtime.MemStats) {
	runtime.ReadMemStats(&m)
	return m
}

// The counter includes whatever the silo allocates in the background, so each measurement is an upper bound of the cost. A burst of such
// work can outlast several requests, so the tries are spread over time.
func theCostOfARefusal(h *house, d entryPoint) {
	for user, refusal := range map[string]string{"bad": "sign in first", "eve": "no rule allows it"} {
		for _, count := range []int{100, 3000, 100_000} {
			d.each(h, user, "ada", count, func(send request, bytes int) {
				limit := uint64((4+d.copies)*bytes + 64<<10)
				least := uint64(math.MaxUint64)
				pause := time.NewTicker(50 * time.Millisecond)
				defer pause.Stop()

				for range 40 {
					before := memory().TotalAlloc
					answer := send()
					least = min(least, memory().TotalAlloc-before)
					require.Contains(h, answer, refusal)

					if least <= limit {
						break
					}

					<-pause.C
				}

				require.LessOrEqual(h, least, limit, "%s sends %d bytes", user, bytes)
			})
		}
	}
}

func (h *house) position() uint64 {
	return must(h.operator.Backup(h.Context(), filepath.Join(h.TempDir(), "backup"), cluster.BackupOptions{})).Position
}

func aRefusalWritesNothing(h *house, d entryPoint) {
	const users = 20
	first := h.position()
	before := h.position()

	for i := range users { // each is new to the ledger
		user := fmt.Sprint(h.Name(), i)
		user = strings.ReplaceAll(user, "/", "")
		refused := func(send request, _ int) { require.Contains(h, send(), "no rule allows it") }
		d.each(h, user, user, forbidden, refused)
		d.each(h, user, "ada", 1, refused)
	}

	written := h.position() - before - (before - first) // less what a backup writes
	if d.store == nil {                                 // the receipts of a device
		written -= 2 * users
	}

	require.Less(h, int64(written), int64(users/4), "only the silo's own entries")
}

func overEachLimit(h *house, d entryPoint) {
	tooLarge := regexp.MustCompile("too large|at most|limit is|too much memory|larger than")
	d.each(h, "ada", "ada", 700_000, func(send request, _ int) { require.Regexp(h, tooLarge, send()) })
	d.each(h, "ada", strings.Repeat("ada", 11_000), 1, func(send request, _ int) { require.Regexp(h, "(?i)key|too large|name of a variable has more", send()) })
}

// Each call waits in its method, so all that are admitted are in memory at once.
func aStrictQuota(h *house, d entryPoint) {
	if d.store == nil {
		return
	}

	const calls = 64
	var all []request
	for i := range calls {
		send, _ := d.store(h, "strict", fmt.Sprintf("strict%d-%d", i, time.Now().UnixNano()), 15_000)
		all = append(all, send)
	}

	runtime.GC()
	before := memory().HeapAlloc
	answers := make(chan string, calls)
	var waiting []chan struct{}
	var refusals []string
	for _, send := range all {
		go func() { answers <- send() }()
		select {
		case goOn := <-vault.Arrived:
			waiting = append(waiting, goOn)
		case answer := <-answers:
			refusals = append(refusals, answer)
		}
	}

	runtime.GC()
	held := int64(memory().HeapAlloc - before)

	for _, goOn := range waiting {
		close(goOn)
		require.Empty(h, <-answers)
	}

	h.Logf("%d calls hold %d bytes", len(waiting), held)
	require.NotEmpty(h, waiting, refusals)
	require.NotEmpty(h, refusals)
	require.Contains(h, refusals[0], "quota")
	require.LessOrEqual(h, held, int64(2*strictMemory))
}

func aRevokedMember(h *house, d entryPoint) {
	await := d.open(h, "bob")
	require.NoError(h, h.silo.Revoke(h.Context(), "bob"))
	await()
}

var logID = regexp.MustCompile(`see ([0-9a-f]{16}) in the silo`)

// requireHidden checks that only the silo's log has a secret, under the id that the caller has got.
func (h *house) requireHidden(secret, told string) {
	h.Helper()
	require.NotContains(h, logID.ReplaceAllString(told, ""), secret)
	id := logID.FindStringSubmatch(told)
	require.NotNil(h, id, told)

	h.log.Lock()
	defer h.log.Unlock()

	require.Regexp(h, id[1]+".*"+regexp.QuoteMeta(secret), h.log.String())
}

func aPanic(h *house, d entryPoint) {
	for _, method := range []string{"Fail", "Ticks"} {
		if d.fail != nil {
			for _, how := range []string{"panic", "another's panic", "a long panic", "another's long panic"} {
				h.requireHidden(vault.Secret, d.fail(h, "ada", method, how))
			}
			require.Contains(h, d.fail(h, "ada", method, "the horse has panicked"), "the horse has panicked")
		}
	}

	if d.audit != nil {
		run := vault.Audit.At(h.silo, "ada")
		require.NoError(h, run.Start(h.Context(), vault.Entry{}))
		require.Eventually(h, func() bool { return strings.Contains(must(run.Status(h.Context())).Problem, vault.Secret) }, time.Minute, 10*time.Millisecond)
		h.requireHidden(vault.Secret, d.audit(h, "ada"))
	}
}

func anAddress(h *house, d entryPoint) {
	for _, addr := range []string{h.silo.Addr(), "10.1.2.3:7000", "[fd00::1]:7000"} {
		if d.fail != nil {
			h.requireHidden(addr, d.fail(h, "ada", "Fail", "silo "+addr+" is stopping"))
		}
	}
}

const seats = 4711

func aCounter(h *house, d entryPoint) {
	require.NoError(h, vault.Seats.On(h.silo).Add(h.Context(), seats))
	if d.fail != nil {
		h.requireHidden(fmt.Sprint(seats), d.fail(h, "ada", "Fail", "seats"))
	}

	if d.take != nil {
		h.requireHidden(fmt.Sprint(seats), d.take(h, "ada"))
		require.Contains(h, d.take(h, "boss"), fmt.Sprint(seats))
	}
}

func aFailingView(h *house, d entryPoint) {
	if d.page == nil {
		return
	}

	require.NoError(h, vault.Notes.At(h.silo, "ada").Add(h.Context(), vault.Secret))
	require.Eventually(h, func() bool {
		_, err := dataflow.On(h.silo, vault.Book).Len(h.Context())
		return err != nil
	}, time.Minute, 10*time.Millisecond)

	h.requireHidden(vault.Secret, d.page(h, "bob"))
}

func TestEventsCountAsWritten(t *testing.T) {
	t.Parallel()

	h := newHouse(t)
	var err error
	for i := 0; i < 10 && err == nil; i++ {
		err = vault.Posts.On(h.online("poster")).Publish(t.Context(), strings.Repeat("x", 600))
	}

	require.ErrorAs(t, err, new(*grains.OverQuota))
	require.Contains(t, h.ask(h.api, "poster", "POST", "/streams/posts", []byte(`"`+strings.Repeat("x", 600)+`"`)), "OverQuota")
}

func TestARepetitionGetsItsAnswerAfterItsRightIsGone(t *testing.T) {
	t.Parallel()

	h := newHouse(t)
	all := func(key string) (answers string) {
		for _, count := range []int{1, 900} {
			body := fmt.Appendf(nil, `{"lines":%s}`, linesJSON(count))
			key := fmt.Sprint(key, count)
			answers += h.ask(h.api, "ada", "POST", "/grains/vault.Vault/ada/Store", body, "Idempotency-Key", key)
			answers += h.ask(h.rpc, "ada", "POST", "/vault.Vault/Store", body, "Idempotency-Key", key, "Grain-Key", "ada")
			answers += h.ask(h.api, "ada", "POST", "/variables/notes/ada", notesJSON(count), "Idempotency-Key", "notes"+key)
		}

		return answers
	}
	require.Empty(t, all("first"))
	require.NoError(t, vault.Expelled.On(h.silo).Add(t.Context(), "ada"))
	require.Empty(t, all("first"))
	require.Equal(t, 6, strings.Count(all("second"), "no rule allows it: not authorized"))
}

func TestEarlyRefusalsCountAsRequests(t *testing.T) {
	t.Parallel()

	h := newHouse(t)
	answers := ""
	for range 50 {
		answers += h.ask(h.api, "hasty", "POST", "/variables/notes/ada", notesJSON(900))
	}

	require.Contains(t, answers, "OverQuota")
}

func TestErrorsAreFilteredWhileTheSiloStops(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	api := h.silo.API(func(*http.Request) (string, error) { return "", errors.New("dial 10.1.2.3:5432: refused") }, silo.APIConfig{Serve: []string{"*"}})
	require.NoError(t, h.silo.Stop(t.Context()))
	h.requireHidden("10.1.2.3", h.ask(api, "ada", "GET", "/variables/notes/ada", nil))
}

func TestThePathNamesTheKey(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	require.Contains(t, h.ask(h.api, "ada", "POST", "/variables/notes/ada?key=adam", notesJSON(1)), "the path names another key")
	require.Empty(t, h.ask(h.api, "ada", "POST", "/variables/notes/-?key=adam", notesJSON(1)))
	require.Equal(t, 1, must(vault.Notes.At(h.silo, "adam").Len(t.Context())))
}

// stalled is a body whose end waits.
type stalled struct {
	reached *sync.WaitGroup
	goOn    chan struct{}
}

func (s stalled) Read([]byte) (int, error) {
	s.reached.Done()
	<-s.goOn
	return 0, io.EOF
}

func TestABodyInChunksCountsAsWhatHasCome(t *testing.T) {
	t.Parallel()

	h := newHouse(t)
	end := stalled{new(sync.WaitGroup), make(chan struct{})}
	const calls = 100
	codes := make(chan int, calls)
	for range calls {
		end.reached.Add(1)
		go func() {
			r := httptest.NewRequest("POST", "/variables/notes/strict", io.MultiReader(bytes.NewReader(notesJSON(1)), end))
			w := httptest.NewRecorder()
			r.Header.Set("Authorization", "Bearer strict")
			h.api.ServeHTTP(w, r)

			if w.Code == 429 {
				end.reached.Done()
			}

			codes <- w.Code
		}()
	}

	end.reached.Wait()
	close(end.goOn)

	for range calls {
		require.Equal(t, 204, <-codes)
	}
}

func TestGRPCUnpacksNoMoreThanTheLimit(t *testing.T) {
	t.Parallel()

	h := newHouse(t)
	send := func(plain []byte, tail string) string {
		var packed bytes.Buffer
		z := gzip.NewWriter(&packed)
		_, _ = z.Write(plain)
		require.NoError(t, z.Close())
		return h.ask(h.rpc, "ada", "POST", "/vault.Vault/Store", append(packed.Bytes(), tail...), "Grain-Key", "ada", "Content-Encoding", "gzip")
	}
	require.Empty(t, send([]byte(`{"lines":[{}]}`), ""))
	require.Contains(t, send([]byte(`{"lines":[{}]}`), "this is no gzip at all"), "invalid header")
	require.Regexp(t, "resource_exhausted.*at most", send(make([]byte, 8<<20), "this is no gzip at all"))
}

func TestAGRPCStreamEndsWithItsReader(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	server := httptest.NewServer(h.rpc)
	defer server.Close()

	readFirstElement := func() bool {
		r := httptest.NewRequest("POST", server.URL+"/vault.Vault/Ticks", strings.NewReader(framed("{}")))
		r.RequestURI = ""
		r.Header = map[string][]string{"Authorization": {"Bearer ada"}, "Grain-Key": {"ada"}, "Content-Type": {"application/connect+json"}}
		r.Close = true // Otherwise the client drains a closed body for a while, to reuse the connection.

		answer := must(server.Client().Do(r))
		defer answer.Body.Close()

		first := make([]byte, 12)
		_, _ = io.ReadFull(answer.Body, first)
		return bytes.Contains(first, []byte(`{"value`))
	}

	// A grain has at most 64 open iterators. The silo learns asynchronously that a reader has left, but long before the
	// iterator would expire.
	for range 100 {
		if !readFirstElement() {
			require.Eventually(t, readFirstElement, 20*time.Second, 10*time.Millisecond, "the iterators of earlier readers are still open")
		}
	}
}

func TestGRPCSaysWhetherTheSiloServes(t *testing.T) {
	t.Parallel()

	h := newHouse(t)
	check := func(service string) string {
		return h.ask(h.rpc, "bad", "POST", "/grpc.health.v1.Health/Check", fmt.Appendf(nil, `{"service":%q}`, service))
	}
	require.NotContains(t, check(""), "NOT_SERVING")
	require.Contains(t, check("vault.Vault"), "SERVING")
	require.Contains(t, check("vault.Safe"), "not_found")
	require.NoError(t, h.silo.Stop(t.Context()))
	require.Contains(t, check(""), "NOT_SERVING")
}
